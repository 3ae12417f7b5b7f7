//! Finds the volumes that are copied and moved together: those that tasks tie to one node.
//!
//! `affinity` says which volumes hold a task. This module adds the *loose* ones: named volumes outside of
//! stacks, which have no placement until an operation pins them to the node of their tasks. Volumes that no service
//! mounts any more stay in the group of their last copy, since the next deploy will need them on one node again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use proto::model::{
    AFFINITY_LABEL, CopyId, CopyPurpose, NodeId, Service, ServiceId, Slot, StackName, Task, Volume,
    VolumeKind, VolumeName,
};
use raft_store::{Tables, Transaction};

use crate::error::Error;
use crate::rules::tasks::future_task::future_task;
use crate::rules::volumes::{affinity, disks, edit, listing};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    pub node: NodeId,
    /// The volumes with data that nodes can copy, sorted. There is at least one.
    pub volumes: Vec<VolumeName>,
    /// The volumes without data of their own, whose placement follows the others.
    pub followers: Vec<VolumeName>,
    /// The volumes that cannot leave the node, such as devices.
    pub anchors: Vec<VolumeName>,
    pub services: Vec<ServiceId>,
    pub slots: Vec<(ServiceId, Slot)>,
    /// `None` unless one stack has all volumes and services.
    pub stack: Option<StackName>,
    loose: Vec<VolumeName>,
}

impl Group {
    pub fn has_loose_volumes(&self) -> bool {
        !self.loose.is_empty()
    }

    /// Records the loose volumes, so that their tasks follow them from now on.
    pub fn pin(&self, tx: &mut Transaction) {
        let Some(node) = tx.node(&self.node).cloned() else { return };
        for name in &self.loose {
            let mut volume = stored_or_new(tx, name);
            volume.find_on(&node);
            volume.is_pinned = true;
            edit::save(tx, volume);
        }
    }
}

pub fn of_volume(view: &Tables, name: &VolumeName) -> Result<Group, Error> {
    Ties::read(view).group(name)?.ok_or_else(|| without_data(view, name))
}

pub fn of_volumes(view: &Tables, names: BTreeSet<VolumeName>) -> Result<Vec<Group>, Error> {
    Ties::read(view).groups(names)
}

pub fn of_stack(view: &Tables, stack: &str) -> Result<Vec<Group>, Error> {
    let ties = Ties::read(view);
    let mut names = ties.volumes_of(|service| service.spec.annotations.stack() == Some(stack));
    names.extend(without_host_paths(view.volumes().by_owner(stack).map(|volume| &**volume)));
    ties.groups(names)
}

pub fn on_node(view: &Tables, node: &NodeId) -> Result<Vec<Group>, Error> {
    let ties = Ties::read(view);
    let mut names = ties.volumes_of(|_| true);
    names.extend(without_host_paths(view.volumes().by_node(node).map(|volume| &**volume)));
    names.retain(|name| ties.node_of(name) == Some(node));
    ties.groups(names)
}

/// For each loose volume, the nodes on which tasks have last had it.
pub fn loose_volumes(view: &Tables) -> BTreeMap<VolumeName, BTreeSet<&NodeId>> {
    Ties::read(view).loose
}

/// A host path that no service mounts any more belongs to its machine again.
fn without_host_paths<'a>(volumes: impl Iterator<Item = &'a Volume>) -> impl Iterator<Item = VolumeName> {
    volumes.filter(|volume| volume.kind.host_path().is_none()).map(|volume| volume.id.clone())
}

/// The slots of all services that have volumes.
struct Ties<'a> {
    view: &'a Tables,
    replicas: Vec<Replica<'a>>,
    /// The nodes on which tasks have last had each loose volume.
    loose: BTreeMap<VolumeName, BTreeSet<&'a NodeId>>,
}

struct Replica<'a> {
    service: &'a Service,
    slot: Slot,
    claimed: Vec<VolumeName>,
    loose: Vec<VolumeName>,
}

impl<'a> Ties<'a> {
    fn read(view: &'a Tables) -> Self {
        let mut ties = Self { view, replicas: Vec::new(), loose: BTreeMap::new() };
        for service in view.services().iter().filter(|service| may_have_volumes(view, service)) {
            for slot in slots_of(view, service) {
                ties.add(service, slot);
            }
        }
        ties
    }

    fn add(&mut self, service: &'a Service, slot: Slot) {
        let task = future_task(service, &service.spec, slot);
        let claimed = Vec::from_iter(affinity::of(self.view, &task).into_iter().map(|claim| claim.name));
        let loose = Vec::from_iter(affinity::plain_names(&task.spec).filter(|name| !claimed.contains(name)));

        for name in &loose {
            let had_it = |task: &&Task| task.status.container.is_some() && affinity::has_mount(task, name);
            let tasks = self.view.tasks().by_slot(&service.id, slot).map(|task| &**task);
            let last = tasks.filter(had_it).max_by_key(|task| task.meta.created_at);
            let recorded = self.view.volumes().get(name).and_then(|it| it.slot_copy(service.name(), slot));
            let recorded = recorded.map(|copy| disks::holder_id(self.view, &copy.place));
            let node = recorded.or_else(|| last?.node.as_ref());
            self.loose.entry(name.clone()).or_default().extend(node);
        }
        self.replicas.push(Replica { service, slot, claimed, loose });
    }

    fn volumes_of(&self, is_wanted: impl Fn(&Service) -> bool) -> BTreeSet<VolumeName> {
        let replicas = self.replicas.iter().filter(|replica| is_wanted(replica.service));
        replicas.flat_map(|replica| replica.claimed.iter().chain(&replica.loose)).cloned().collect()
    }

    fn node_of(&self, name: &VolumeName) -> Option<&'a NodeId> {
        match self.view.volumes().get(name).and_then(|volume| volume.current.as_ref()) {
            Some(copy) => Some(disks::holder(self.view, copy).map_or(&copy.node, |node| &node.id)),
            None => self.loose.get(name).filter(|nodes| nodes.len() == 1)?.first().copied(),
        }
    }

    /// Pinning must not part a task on another node from the volume of this name that it has there.
    fn may_pin(&self, name: &VolumeName, node: &NodeId) -> bool {
        self.loose.get(name).is_some_and(|nodes| nodes.iter().all(|other| *other == node))
    }

    fn groups(&self, mut names: BTreeSet<VolumeName>) -> Result<Vec<Group>, Error> {
        let mut groups = Vec::new();
        while let Some(name) = names.pop_first() {
            if let Some(group) = self.group(&name)?.filter(|group| !groups.contains(group)) {
                names.retain(|name| !group.volumes.contains(name));
                groups.push(group);
            }
        }
        Ok(groups)
    }

    /// Returns `None` if there is nothing to copy.
    fn group(&self, name: &VolumeName) -> Result<Option<Group>, Error> {
        let Some(node) = self.node_of(name) else {
            let is_scattered = self.loose.get(name).is_some_and(|nodes| nodes.len() > 1);
            return if is_scattered { Err(scattered(name)) } else { Ok(None) };
        };
        let (mut names, replicas) = self.connect(name, node);
        if replicas.is_empty() {
            names.extend(self.copied_with(name, node));
        }

        let members = Vec::from_iter(names.iter().map(|name| stored_or_new(self.view, name)));
        let select = |is_wanted: &dyn Fn(&Volume) -> bool| {
            Vec::from_iter(members.iter().filter(|volume| is_wanted(volume)).map(|volume| volume.id.clone()))
        };
        let is_copied = |volume: &Volume| {
            // A member without a current copy is a loose one, which tasks have filled.
            let has_data = volume.has_data() || volume.current.is_none();
            has_data && is_folder(volume) && !members.iter().any(|outer| contains(outer, volume))
        };

        let services = BTreeSet::from_iter(replicas.iter().map(|replica| replica.service.id.clone()));
        let group = Group {
            node: node.clone(),
            volumes: select(&is_copied),
            followers: select(&|volume| !is_copied(volume) && !is_anchor(volume)),
            anchors: select(&is_anchor),
            services: services.into_iter().collect(),
            slots: replicas.iter().map(|replica| (replica.service.id.clone(), replica.slot)).collect(),
            stack: common_stack(&members, &replicas),
            loose: select(&|volume| self.may_pin(&volume.id, node)),
        };
        Ok(Some(group).filter(|group| !group.volumes.is_empty()))
    }

    /// Collects the volumes on `node` and the replicas that are tied to `first`, directly or through others.
    fn connect(&self, first: &VolumeName, node: &NodeId) -> (BTreeSet<VolumeName>, Vec<&Replica<'a>>) {
        let mut names = BTreeSet::from([first.clone()]);
        let mut members = Vec::<&Replica<'a>>::new();
        let mut others = Vec::from_iter(&self.replicas);

        loop {
            let is_tied = |replica: &Replica<'_>| {
                let owner = replica.service.spec.task.namespace_owner();
                self.ties_on(node, replica).any(|name| names.contains(name))
                    || owner.is_some_and(|owner| members.iter().any(|it| it.service.name() == owner))
            };
            let tied = Vec::from_iter(others.extract_if(.., |replica| is_tied(replica)));
            if tied.is_empty() {
                members.sort_by_key(|replica| (replica.service.id.clone(), replica.slot));
                return (names, members);
            }

            names.extend(tied.iter().flat_map(|replica| self.ties_on(node, replica)).cloned());
            members.extend(tied);
        }
    }

    /// The volumes on `node` that no service mounts, and whose last copy is also the last one of `name`.
    fn copied_with(&self, name: &VolumeName, node: &NodeId) -> Vec<VolumeName> {
        let Some(copy) = self.view.volumes().get(name).and_then(|volume| last_copy(volume)) else {
            return Vec::new();
        };
        let is_mounted = |other: &VolumeName| {
            self.replicas
                .iter()
                .any(|replica| replica.claimed.contains(other) || replica.loose.contains(other))
        };

        let copied = self.view.volumes().with_side_copies().filter(|volume| last_copy(volume) == Some(copy));
        let names = copied.map(|volume| &volume.id);
        names.filter(|other| self.node_of(other) == Some(node) && !is_mounted(other)).cloned().collect()
    }

    fn ties_on<'r>(&self, node: &NodeId, replica: &'r Replica<'_>) -> impl Iterator<Item = &'r VolumeName> {
        let loose = replica.loose.iter().filter(move |name| self.may_pin(name, node));
        replica.claimed.iter().chain(loose).filter(move |name| self.node_of(name) == Some(node))
    }
}

/// A standby counts as the last copy, since each refresh renews it.
fn last_copy(volume: &Volume) -> Option<&CopyId> {
    let standby = volume.side_copies.iter().rfind(|copy| copy.purpose == CopyPurpose::Standby);
    standby.or(volume.side_copies.last()).map(|copy| &copy.id)
}

fn may_have_volumes(view: &Tables, service: &Service) -> bool {
    let spec = &service.spec;
    let has_any = affinity::has_placed_volumes(view, service)
        || affinity::plain_names(&spec.task).next().is_some()
        || view.volumes().by_service(service.name()).next().is_some()
        || spec.task.namespace_owner().is_some();
    has_any && !spec.mode.is_global() && service.one_off.is_none() && !service.id.is_sandboxed()
}

/// Includes the slots that the service has given up, if the store still knows their volumes.
fn slots_of(view: &Tables, service: &Service) -> BTreeSet<Slot> {
    let with_tasks = view.tasks().by_service(&service.id).map(|task| task.slot);
    let mounts = view.volumes().by_service(service.name()).filter_map(|volume| volume.kind.slot_mount());
    with_tasks.chain(mounts.map(|mount| mount.slot)).chain([Slot(1)]).collect()
}

fn stored_or_new(view: &Tables, name: &VolumeName) -> Volume {
    let stored = view.volumes().get(name);
    stored.map_or_else(|| Volume::new(name.clone(), VolumeKind::Named), |volume| Volume::clone(volume))
}

/// Returns whether the volume is a folder with data on its node's disk. A whole project only marks a node.
pub fn is_folder(volume: &Volume) -> bool {
    let is_local = volume.driver.as_ref().is_none_or(|driver| {
        matches!(driver.name.as_str(), "" | "local") && !driver.options.contains_key("device")
    });
    is_local && !volume.kind.is_whole_project()
}

fn is_anchor(volume: &Volume) -> bool {
    volume.kind.is_in_place() || !(is_folder(volume) || affinity::is_in_memory(volume))
}

/// Returns whether a copy of the host path `outer` includes `inner`.
fn contains(outer: &Volume, inner: &Volume) -> bool {
    let Some((above, below)) = outer.kind.host_path().zip(inner.kind.host_path()) else { return false };
    let is_within = if above == below { outer.id < inner.id } else { Path::new(below).starts_with(above) };
    is_within && outer.has_data() && is_folder(outer)
}

fn common_stack(volumes: &[Volume], replicas: &[&Replica<'_>]) -> Option<StackName> {
    let stack = volumes.first()?.owner.as_ref()?;
    let has_all = volumes.iter().all(|volume| volume.is_owned_by(stack.as_str()))
        && replicas.iter().all(|replica| replica.service.spec.annotations.stack() == Some(stack.as_str()));
    has_all.then(|| stack.clone())
}

fn scattered(name: &VolumeName) -> Error {
    Error::Precondition(format!(
        "tasks on several nodes each have their own volume {name}: choose one with \"swarmctl volume place \
         {name} NODE\", or leave it out with the volume label {AFFINITY_LABEL}=none"
    ))
}

fn without_data(view: &Tables, name: &VolumeName) -> Error {
    Error::Precondition(match view.volumes().get(name) {
        Some(volume) if !is_folder(volume) => {
            format!(
                "{} is not a folder of data on a node's disk, so it cannot be copied",
                listing::subject(volume)
            )
        }
        _ => format!(
            "the managers know no data of volume {name}: if \"swarmctl volume ls --all-nodes\" shows it, name \
             its node with \"swarmctl volume place {name} NODE\""
        ),
    })
}
