//! Checks the objects that a call writes against the rights of a token below admin.
//!
//! Invariant: such a token can neither give a task power over its node, nor change what a task with that
//! power runs.

mod backups;
mod sources;
mod volume_settings;

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::model::{
    AccessRole, Annotations, DataObject, Grant, ImageDigest, NetworkSpec, Node, NodeSpec, OperationKind,
    Revision, Service, ServiceSpec, SwarmImage, Volume, VolumeOperation,
};
use raft_store::{Change, Object, Tables, Transaction};

pub(crate) use self::volume_settings::check_inherited_hooks;
use crate::rules::rights::fields::{foreign_resources, power_over_node};
use crate::rules::rights::foreign::ForeignResource;
use crate::rules::rights::ownership::Ownership;
use crate::rules::rights::refusal::{needs_role, outside_of_stack};
use crate::rules::rights::{credentials, policy_limits, uploads};

pub(crate) struct Check<'a> {
    before: &'a Tables,
    after: &'a Tables,
    ownership: Ownership<'a>,
    grant: &'a Grant,
}

impl<'a> Check<'a> {
    pub fn new(tx: &'a Transaction, grant: &'a Grant) -> Self {
        Self { before: tx.base(), after: tx, ownership: Ownership::of(tx, grant), grant }
    }

    /// A removed object is judged as it was last stored. A new kind of object does not compile until it has
    /// a rule here.
    pub fn change(&self, change: &Change) -> Result<(), String> {
        let before = change.before.as_ref();
        let after = change.after.as_ref();
        let is_removal = after.is_none();

        match change.object() {
            Object::Service(service) if service.id.is_sandboxed() => {
                self.refuse("a change to a service in the sandbox of a verification")
            }
            Object::Service(service) => self.service_or_one_off(before, service),
            Object::Network(network) => self.network(before, &network.spec),
            Object::DataObject(version) => self.data(before, version),
            Object::Node(node) => self.node(before, node),
            Object::SwarmImage(_) => self.image_names(before, after),

            Object::Volume(volume) if is_removal => self.volume_removal(volume),
            Object::Volume(volume) => {
                self.volume_owner(before, volume)?;
                volume_settings::check(&self.ownership, before.and_then(Object::as_volume), volume)
            }
            Object::VolumeOperation(operation) => self.volume_operation(operation),

            Object::BackupSchedule(_) => backups::check_schedule(self.before, &self.ownership, change),
            Object::Backup(backup) if before.is_none() => backups::check_backup(&self.ownership, backup),
            Object::Backup(_) => self.refuse("a change to a backup"),

            Object::Source(_) => sources::check(self.before, self.grant, change),
            Object::Revision(_) if is_removal => Ok(()),
            Object::Revision(revision) => self.revision(revision),

            // These follow from a call whose target was checked.
            Object::Task(_)
            | Object::Stack(_)
            | Object::Keyring(_)
            | Object::Token(_)
            | Object::HostCertificate(_) => Ok(()),

            Object::Lease(_) => self.refuse("a change to a lease"),
            Object::Standby(_) => self.refuse("a change to a standby"),
            Object::PolicyLimit(_) => self.refuse("a change to the limits of a policy"),
            Object::Cluster(_)
            | Object::Dashboard(_)
            | Object::OidcProvider(_)
            | Object::BackupTarget(_)
            | Object::NotifyTarget(_)
            | Object::Timeline(_)
            | Object::Upgrade(_)
            | Object::Issuer(_) => self.refuse("a change to the swarm's settings"),
        }
    }

    /// An object stays in its stack, and a new one must not take a name that another stack may need.
    fn member(&self, before: Option<&Annotations>, after: &Annotations) -> Result<(), String> {
        let name = &after.name;
        let owner = before.unwrap_or(after).stack();

        if !self.grant.covers(owner) {
            return Err(outside_of_stack(&format!("{name:?}"), self.grant));
        }
        if after.stack() != owner {
            return self.refuse(&format!("moving {name} to another stack"));
        }

        if before.is_none()
            && !self.grant.is_for_whole_swarm()
            && let Some(stack) = owner
            && !self.ownership.is_own_name(owner, name)
        {
            return self.refuse(&format!("the name {name}, which may belong to another stack than {stack},"));
        }
        Ok(())
    }

    fn service_or_one_off(&self, before: Option<&Object>, service: &Service) -> Result<(), String> {
        let current = before.and_then(Object::as_service).map(|service| &*service.spec);
        match &service.one_off {
            Some(one_off) if current.is_none() => self.one_off(&one_off.origin, &service.spec),
            _ => self.service(current, &service.spec),
        }
    }

    /// Checks the change from `current` to `spec`.
    pub fn service(&self, current: Option<&ServiceSpec>, spec: &ServiceSpec) -> Result<(), String> {
        self.step(current, spec)?;

        // A service keeps the foreign resources that an admin has given it.
        let used = foreign_resources(&self.ownership, spec);
        let granted = current.map(|current| foreign_resources(&self.ownership, current)).unwrap_or_default();
        match used.into_iter().find(|resource| !granted.contains(resource)) {
            Some(ForeignResource::Image(digest)) => Err(self.image_refusal(spec, &digest)),
            Some(added) => self.refuse(&format!("service {} has {added}, which", spec.annotations.name)),
            None => Ok(()),
        }
    }

    /// Names the image as the request does, since its other names and its owners are private.
    fn image_refusal(&self, spec: &ServiceSpec, digest: &ImageDigest) -> String {
        let reference = spec.task.container.image.as_str();
        let is_run = self.after.swarm_images().resolve(reference).is_some_and(|image| image.id == *digest);
        let image = if is_run { reference } else { digest.as_str() };

        let what = format!("service {} has another stack's image {image}, which", spec.annotations.name);
        format!(
            "{}; for a registry's image of this name, the registry must answer, and --no-resolve-image must \
             be off; an admin can share the swarm's image by running \"swarmctl image push --swarm\" again, \
             with --stack for each stack that needs it",
            needs_role(&what, AccessRole::Admin, self.grant)
        )
    }

    /// The part of [`service`](Self::service) that holds for each step of a rollout. By then the foreign
    /// resources may have gone with a displaced service, or with the deploy that is being rolled back.
    pub fn step(&self, current: Option<&ServiceSpec>, spec: &ServiceSpec) -> Result<(), String> {
        self.member(current.map(|spec| &spec.annotations), &spec.annotations)?;
        if current.is_some_and(|current| runs_the_same(current, spec)) {
            return Ok(());
        }

        self.unprivileged(spec)?;
        if let Some(current) = current {
            self.unprivileged(current)?;
        }
        policy_limits::check_service(self.after, self.grant, &spec.annotations.name, current, spec)
    }

    pub fn unprivileged(&self, spec: &ServiceSpec) -> Result<(), String> {
        match power_over_node(self.after, spec) {
            Some(power) => self.refuse(&format!("service {} has {power}, which", spec.annotations.name)),
            None => Ok(()),
        }
    }

    /// The managers derive a one-off task from a service, so whoever may change that one may run it.
    fn one_off(&self, origin: &str, job: &ServiceSpec) -> Result<(), String> {
        if let Some(deployed) = self.before.services().by_name(origin) {
            self.member(None, &job.annotations)?;
            return self.unprivileged(&deployed.spec);
        }
        self.service(None, job)?;
        policy_limits::check_service(self.after, self.grant, origin, None, job)
    }

    fn network(&self, before: Option<&Object>, spec: &NetworkSpec) -> Result<(), String> {
        let current = before.and_then(Object::as_network).map(|network| &network.spec);

        // The first published port creates the ingress network.
        if spec.ingress && current.is_none() {
            return Ok(());
        }

        self.member(current.map(|current| &current.annotations), &spec.annotations)?;
        self.network_settings(spec)?;
        policy_limits::check_network(self.before, self.grant, current, spec)
    }

    fn network_settings(&self, spec: &NetworkSpec) -> Result<(), String> {
        // A new field does not compile until it has a class here.
        #[rustfmt::skip]
        let NetworkSpec {
            // It reaches other stacks.
            ingress,
            // These can put a task on the node's own networks.
            driver, config_from: _,
            // These are harmless.
            annotations: _, ipv6: _, internal: _, attachable: _, ipam: _,
        } = spec;

        if *ingress {
            return self.refuse("the ingress network");
        }
        if spec.is_node_local() {
            return self.refuse(&format!("a network with the driver {}", driver.name));
        }
        Ok(())
    }

    /// A new version of a secret or config is a new object, but belongs to the owner of its name.
    fn data(&self, before: Option<&Object>, version: &DataObject) -> Result<(), String> {
        if let Some(secret) = credentials::of_tools(self.before, version) {
            return self.refuse(&format!("a change to {secret}"));
        }

        let earlier = match before.and_then(Object::as_data_object) {
            Some(stored) => Some(&stored.spec),
            None => {
                self.before.data_objects().by_name(version.spec.kind, version.name()).map(|last| &last.spec)
            }
        };
        self.member(earlier.map(|spec| &spec.annotations), &version.spec.annotations)?;
        policy_limits::logins::check(self.before, self.after, self.grant, version)
    }

    fn node(&self, before: Option<&Object>, node: &Node) -> Result<(), String> {
        match before.and_then(Object::as_node) {
            Some(current) if only_drains(current, node) => Ok(()),
            _ => self.refuse("a change to a node's role, name or labels"),
        }
    }

    fn volume_removal(&self, volume: &Volume) -> Result<(), String> {
        // Forgetting a host path deletes no data.
        if volume.kind.host_path().is_some() {
            return Ok(());
        }

        let owner = volume.owner.as_ref().map(|owner| owner.as_str());
        if Ownership::of(self.before, self.grant).is_own_volume(owner, volume.id.as_str()) {
            return Ok(());
        }
        self.refuse(&format!("deleting the volume {}", volume.id))
    }

    /// A token may take a volume away only from one of its own stacks.
    fn volume_owner(&self, before: Option<&Object>, volume: &Volume) -> Result<(), String> {
        let current = before.and_then(Object::as_volume);
        let Some(owner) = current.and_then(|current| current.owner.as_ref()) else { return Ok(()) };

        if volume.is_owned_by(owner.as_str()) || self.grant.covers(Some(owner.as_str())) {
            return Ok(());
        }
        self.refuse(&format!("taking over the volume {}", volume.id))
    }

    /// Whoever copies a host path reads or writes the files of a node.
    fn volume_operation(&self, operation: &VolumeOperation) -> Result<(), String> {
        let kind = operation.kind.name();
        if !self.grant.covers(operation.stack.as_ref().map(|stack| stack.as_str())) {
            return Err(outside_of_stack(&format!("a volume or service of this {kind}"), self.grant));
        }

        if let OperationKind::Restore(restore) = &operation.kind {
            backups::check_restore(&Ownership::of(self.before, self.grant), restore)?;
        }

        if operation.source_volume().is_some() && !operation.state.has_ended() {
            self.new_volumes(operation)?;
        }

        if let OperationKind::Verify(verify) = &operation.kind
            && !operation.state.has_ended()
        {
            backups::check_verification(&self.ownership, verify)?;
        }

        let names = operation.volumes.iter().chain(operation.source_volume());
        let mut volumes = names.filter_map(|name| self.after.volumes().get(name));
        match volumes.find_map(|volume| volume.kind.host_path()).filter(|_| !operation.state.has_ended()) {
            Some(path) => self.refuse(&format!("a {kind} of the host path {path}")),
            None => Ok(()),
        }
    }

    /// A stack's token must not plant data under a name that another stack will mount.
    fn new_volumes(&self, operation: &VolumeOperation) -> Result<(), String> {
        let stack = operation.stack.as_ref().map(|stack| stack.as_str());
        let mut foreign =
            operation.volumes.iter().filter(|name| !self.ownership.is_own_name(stack, name.as_str()));
        match foreign.next().filter(|_| !self.grant.is_for_whole_swarm()) {
            Some(name) => Err(outside_of_stack(name.as_str(), self.grant)),
            None => Ok(()),
        }
    }

    /// Only the names of the token's stack may lead to another image.
    fn image_names(&self, before: Option<&Object>, after: Option<&Object>) -> Result<(), String> {
        let names = |object: Option<&Object>| match object {
            Some(Object::SwarmImage(image)) => BTreeSet::from_iter(image.tags.clone()),
            _ => BTreeSet::new(),
        };

        for (name, _) in names(before).symmetric_difference(&names(after)) {
            let stack = SwarmImage::stack_of_name(name);
            if stack.is_none() || !self.grant.covers(stack) {
                return self.refuse(&format!("the image name {name}"));
            }
            uploads::check(self.after, self.grant, name)?;
        }
        Ok(())
    }

    /// A rollback may create the networks of a revision later. Its services are checked with the rollout.
    fn revision(&self, revision: &Revision) -> Result<(), String> {
        let exists = |spec: &NetworkSpec| {
            let network = self.before.networks().by_name(&spec.annotations.name);
            network.is_some_and(|it| it.spec.driver == spec.driver && it.spec.ingress == spec.ingress)
        };
        revision
            .spec
            .networks
            .iter()
            .filter(|spec| !exists(spec))
            .try_for_each(|spec| self.network_settings(spec))
    }

    fn refuse(&self, what: &str) -> Result<(), String> {
        Err(needs_role(what, AccessRole::Admin, self.grant))
    }
}

/// Returns whether the change at most scales the service, restarts it, or renews its login for the registry.
/// Even labels must stay, since the source of a mount may have a placeholder for them.
fn runs_the_same(current: &ServiceSpec, next: &ServiceSpec) -> bool {
    let mut rest = ServiceSpec { mode: current.mode, autoscale: current.autoscale.clone(), ..next.clone() };
    let task = Arc::make_mut(&mut rest.task);
    task.force_update = current.task.force_update;
    task.container.registry_auth.clone_from(&current.task.container.registry_auth);

    rest == *current && std::mem::discriminant(&next.mode) == std::mem::discriminant(&current.mode)
}

fn only_drains(current: &Node, next: &Node) -> bool {
    current.spec == NodeSpec { availability: current.spec.availability, ..next.spec.clone() }
}
