//! Plans the sandboxes for a backup, and creates their objects. The `sweeper` removes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{
    Annotations, Backup, BackupPart, CopyPurpose, Driver, ENCRYPTED, NetworkSpec, Node, NodeId,
    OVERLAY_DRIVER, SandboxId, Service, ServiceId, ServiceSpec, Slot, Volume, VolumeKind, VolumeName,
};
use raft_store::{Tables, Transaction};

use super::clones::{Cloner, Replica, Scratch};
use super::originals;
use crate::error::Error;
use crate::features::copies::state::side_copies::CopySet;
use crate::rules::availability::accepts_tasks;
use crate::rules::edit;
use crate::rules::placement::is_eligible;
use crate::rules::published_ports::Attempt;
use crate::rules::volumes::disks;

/// The epoch with which nodes activate scratch volumes.
pub(super) const SCRATCH_EPOCH: u64 = 1;

pub(super) struct Sandbox {
    pub id: SandboxId,
    pub scratches: Vec<Scratch>,
    originals: Vec<ServiceSpec>,
    driver: Driver,
}

/// The clone of one replica.
pub(super) struct Member {
    pub id: ServiceId,
    pub original: String,
    pub spec: ServiceSpec,
    /// The scratch volumes that it mounts. Without any, it only serves the other members.
    pub volumes: Vec<VolumeName>,
    /// A volume of the original that the backup lacks.
    pub lacks: Option<String>,
}

/// Splits the backup into the parts for each sandbox: a stack, or a group outside of stacks.
pub(super) fn split<'a>(view: &Tables, backup: &'a Backup) -> Vec<(Option<String>, Vec<&'a BackupPart>)> {
    let mut shares = BTreeMap::<_, Vec<_>>::new();
    for (part, _) in backup.saved() {
        // An external volume has no owner.
        let user = || view.services().iter().find(|service| uses(&service.spec, part))?.member_of();
        let stack = part.stack.as_ref().map(|stack| stack.as_str()).or_else(user).map(String::from);

        let group = part.operation.as_ref().filter(|_| stack.is_none());
        shares.entry((stack, group)).or_default().push(part);
    }
    shares.into_iter().map(|((stack, _), parts)| (stack, parts)).collect()
}

impl Sandbox {
    pub fn plan(
        view: &Tables,
        backup: &Backup,
        stack: Option<&str>,
        parts: &[&BackupPart],
        node: Option<&NodeId>,
    ) -> Result<Self, Error> {
        let id = SandboxId::from_random(rand::random());
        let specs = originals::of_stack(view, stack, backup.started_at);

        let mut scratches = Vec::<Scratch>::new();
        for &part in parts {
            let of_group = scratches.iter().find(|it| it.part.operation == part.operation).map(|it| &it.node);
            let node =
                node.or(of_group).map_or_else(|| choose_node(view, part, &specs), |node| Ok(node.clone()))?;
            scratches.push(Scratch {
                name: id.member(scratches.len()),
                node,
                part: part.clone(),
                is_file: false,
            });
        }

        let driver = network_driver(view, &needed_replicas(&specs, parts));
        Ok(Self { id, scratches, originals: specs, driver })
    }

    pub fn members(&self) -> Vec<Member> {
        let Self { id, scratches, originals, .. } = self;
        let parts = Vec::from_iter(scratches.iter().map(|scratch| &scratch.part));
        let replicas = needed_replicas(originals, &parts);

        let cloner =
            Cloner { sandbox: id, scratches, services: replicas.iter().map(Replica::name).collect() };
        let member = |(number, replica): (usize, &Replica<'_>)| Member {
            id: id.member(number),
            original: replica.name().into(),
            spec: cloner.clone_of(*replica),
            volumes: scratches.iter().filter(|it| replica.uses(&it.part)).map(|it| it.name.clone()).collect(),
            lacks: replica.volume_outside(&parts),
        };

        replicas.iter().enumerate().map(member).collect()
    }

    /// Creates everything in a trial, to find the refusals that no download could change.
    pub fn check(&self, mut trial: Transaction) -> Result<(), Error> {
        self.create(&mut trial)?;
        self.members().iter().try_for_each(|member| member.start(&mut trial))
    }

    /// Creates the network, and records the scratch volumes before any node has them.
    pub fn create(&self, tx: &mut Transaction) -> Result<(), Error> {
        let spec = NetworkSpec {
            annotations: Annotations { name: self.id.network().to_string(), ..Annotations::default() },
            driver: self.driver.clone(),
            internal: true,
            ..NetworkSpec::default()
        };
        edit::network::create(tx, self.id.network().clone(), spec)?;

        for scratch in &self.scratches {
            tx.create(Volume::new(scratch.name.clone(), VolumeKind::Named));
            copies_of(scratch).record(tx, CopyPurpose::Incoming);
        }
        Ok(())
    }
}

impl Member {
    pub fn start(&self, tx: &mut Transaction) -> Result<(), Error> {
        self.create(tx).map_err(|error| {
            Error::Precondition(format!("service {} cannot run on the backup: {error}", self.original))
        })
    }

    fn create(&self, tx: &mut Transaction) -> Result<(), Error> {
        // A new service may not name replaced versions of secrets, but the backup needs the passwords of its time.
        let mut spec = self.spec.clone();
        let references = std::mem::take(&mut Arc::make_mut(&mut spec.task).container.data_references);
        if let Some(gone) = references.iter().find(|reference| tx.data_objects().get(&reference.id).is_none())
        {
            return Err(Error::not_found(gone.kind.name(), &gone.name));
        }
        edit::service::create(tx, &self.id, &spec, Attempt { id: rand::random(), is_first: true })?;

        let created =
            Service::clone(tx.service(&self.id).ok_or_else(|| Error::not_found("service", &self.id))?);
        tx.update(Service { spec: Arc::new(self.spec.clone()), ..created });
        Ok(())
    }
}

pub(super) fn copies_of(scratch: &Scratch) -> CopySet {
    CopySet {
        id: scratch.name.as_str().into(),
        node: scratch.node.clone(),
        volumes: vec![scratch.name.clone()],
    }
}

/// The sandbox is encrypted if one of the original networks is.
fn network_driver(view: &Tables, replicas: &[Replica<'_>]) -> Driver {
    let names = replicas.iter().flat_map(|replica| &replica.spec.task.networks).map(|config| &config.network);
    let mut networks =
        names.filter_map(|it| view.networks().get(it).or_else(|| view.networks().by_name(it.as_str())));

    let encryption =
        networks.any(|network| network.is_encrypted()).then(|| (ENCRYPTED.into(), String::new()));
    Driver { name: OVERLAY_DRIVER.into(), options: encryption.into_iter().collect() }
}

/// Prefers the volume's own node, which has the images and the host's files, and already knows the data.
fn choose_node(view: &Tables, part: &BackupPart, specs: &[ServiceSpec]) -> Result<NodeId, Error> {
    let users = Vec::from_iter(specs.iter().filter(|spec| uses(spec, part)));
    let own = view.volumes().get(&part.volume).and_then(|volume| disks::node_of(view, volume));
    let suits = |node: &&Node| users.iter().all(|spec| is_eligible(view, &spec.task, node));

    let mut nodes = own.into_iter().chain(view.nodes().iter().map(|node| &**node).filter(suits));
    let node = nodes.find(|node| accepts_tasks(view, node) && node.can(Capability::VolumeCopies));
    node.map(|node| node.id.clone()).ok_or_else(|| {
        Error::Unavailable(format!("no node can run the services of {}: choose one with --node", part.volume))
    })
}

fn replicas(spec: &ServiceSpec) -> impl Iterator<Item = Replica<'_>> {
    (1..=spec.mode.replicas().unwrap_or(1).max(1)).map(move |slot| Replica { spec, slot: Slot(slot) })
}

fn uses(spec: &ServiceSpec, part: &BackupPart) -> bool {
    replicas(spec).any(|replica| replica.uses(part))
}

/// A stack need not say which of its services need each other, so all of them run. A job runs only if a service
/// waits for it, and a further replica only if it has data of its own.
fn needed_replicas<'a>(specs: &'a [ServiceSpec], parts: &[&BackupPart]) -> Vec<Replica<'a>> {
    let awaited = BTreeSet::from_iter(specs.iter().flat_map(|spec| &spec.dependencies).map(|it| &it.service));
    let is_needed = |spec: &&ServiceSpec| {
        let is_related = spec.annotations.stack().is_some() || parts.iter().any(|part| uses(spec, part));
        let runs = if spec.mode.is_job() {
            awaited.contains(&spec.annotations.name)
        } else {
            spec.mode.replicas() != Some(0)
        };
        is_related && runs
    };
    let is_distinct = |replica: &Replica<'_>| {
        let first = Replica { slot: Slot(1), ..*replica };
        replica.slot == first.slot || parts.iter().any(|part| replica.uses(part) && !first.uses(part))
    };
    specs.iter().filter(is_needed).flat_map(replicas).filter(is_distinct).collect()
}
