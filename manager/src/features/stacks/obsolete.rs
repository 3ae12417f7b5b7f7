//! Chooses the objects that a rollout removes, and removes them.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use proto::model::{
    DataKind, DataObject, DataSpec, Effect, MountType, Obsolete, PROJECT_FILES_LABEL, Rollout, RolloutState,
    Service, ServiceId, ServiceSpec, Stack, StackService, StackSpec,
};
use proto::stack::{Change, ResourceNames};
use raft_store::{Tables, Transaction};

use super::members::Members;
use super::moved_ports;
use super::trial::change;
use super::volumes::Premises;
use crate::rules::tasks::slot::may_still_run;
use crate::rules::{edit, routes};

/// The names of objects, each with its kind.
#[derive(Default)]
pub(super) struct Names(BTreeSet<(&'static str, String)>);

impl Names {
    pub fn add<'a>(&mut self, spec: &StackSpec, data: impl IntoIterator<Item = &'a DataSpec>) {
        self.0.extend(spec.services.iter().map(|service| ("service", service.name().into())));
        self.0.extend(spec.networks.iter().map(|network| ("network", network.annotations.name.clone())));
        self.0.extend(data.into_iter().map(|data| (data.kind.name(), data.annotations.name.clone())));
    }

    fn of_resources(ResourceNames { networks, secrets, configs, .. }: &ResourceNames) -> Self {
        let lists =
            [("network", networks), (DataKind::Secret.name(), secrets), (DataKind::Config.name(), configs)];
        Self(lists.iter().flat_map(|(kind, names)| names.iter().map(|name| (*kind, name.clone()))).collect())
    }

    pub fn has(&self, kind: &'static str, name: &str) -> bool {
        self.0.contains(&(kind, name.into()))
    }
}

/// The members that a deploy may find obsolete.
pub(super) fn candidates(tx: &Transaction, name: &str, members: Members, premises: &Premises) -> Members {
    let mut members = without_inactive(tx, members, premises);
    if premises.is_from_git {
        keep_declared(tx.base(), name, &mut members);
    }
    members
}

/// Leaves out the services whose profiles are off, and the objects that they use, whether deployed or as
/// one-off tasks.
fn without_inactive(tables: &Tables, mut members: Members, premises: &Premises) -> Members {
    let inactive = &premises.inactive_services;
    if inactive.is_empty() {
        return members;
    }

    for service in members.services.extract_if(.., |service| inactive.contains(service.name())) {
        let task = &service.spec.task;
        members.networks.retain(|network| task.networks.iter().all(|used| used.network != network.id));
        members
            .data
            .retain(|data| task.container.data_references.iter().all(|used| used.name != data.name()));
        for (kind, name) in service.spec.routes.iter().flat_map(|route| route.data_names()) {
            members.data.retain(|data| !data.is_named(kind, name));
        }
    }

    let declared = Names::of_resources(&premises.inactive_resources);
    members.networks.retain(|network| !declared.has("network", network.name()));
    members.data.retain(|data| !declared.has(data.spec.kind.name(), data.name()));
    members.data.retain(|data| !carries_files(data) || was_deployed(tables, data));
    members
}

/// Leaves out what the stack's project has not declared, such as a secret that somebody has created for the next commit.
fn keep_declared(tables: &Tables, name: &str, members: &mut Members) {
    let Some(stack) = tables.stacks().by_name(name) else {
        // The services of Docker's client are taken over.
        return members.data.clear();
    };

    let mut declared = Names::default();
    let numbers = stack.deployed_revisions().take(1).chain([stack.revision()]);
    for revision in numbers.filter_map(|number| tables.revisions().get(&stack.revision_id(number))) {
        let data = revision.data.iter().filter_map(|id| tables.data_objects().get(id));
        declared.add(&revision.spec, data.map(|version| &version.spec));
    }

    members.services.retain(|it| declared.has("service", it.name()));
    members.networks.retain(|it| declared.has("network", it.name()));
    members.data.retain(|it| declared.has(it.spec.kind.name(), it.name()));
}

fn carries_files(config: &DataObject) -> bool {
    config.spec.annotations.labels.contains_key(PROJECT_FILES_LABEL)
}

fn was_deployed(tables: &Tables, version: &DataObject) -> bool {
    tables.revisions().iter().any(|revision| revision.data.contains(&version.id))
}

/// Keeps the members that `wanted` lacks and `is_pruned` accepts. Configs with files of the project go as
/// soon as no service needs them, since the user never named them. Those that only a one-off task has had are
/// no change of a deploy.
pub(super) fn choose(
    tables: &Tables,
    mut members: Members,
    wanted: &Names,
    is_pruned: &dyn Fn(&'static str, &str) -> bool,
) -> Members {
    members.services.retain(|it| !wanted.has("service", it.name()) && is_pruned("service", it.name()));
    members.networks.retain(|it| !wanted.has("network", it.name()) && is_pruned("network", it.name()));
    members.data.retain(|it| {
        let kind = it.spec.kind.name();
        let is_internal = carries_files(it)
            && tables.data_usage().references_to(it).all(|(user, _)| wanted.has("service", user.name()));
        !wanted.has(kind, it.name())
            && ((is_internal && was_deployed(tables, it)) || is_pruned(kind, it.name()))
    });
    members
}

/// Returns the members that the stack's rollout would have removed if it had not failed.
pub(super) fn left_by_failure(tables: &Tables, stack: &Stack) -> Members {
    let has_failed = stack.rollout.state == RolloutState::Failed;
    let obsolete = &stack.rollout.obsolete;

    let mut members = Members::of(tables, stack.id.as_str());
    members.services.retain(|service| has_failed && obsolete.services.contains(&service.id));
    members.networks.retain(|network| has_failed && obsolete.networks.contains(&network.id));
    members.data.retain(|version| has_failed && obsolete.data.contains(&version.id));
    members
}

pub(super) fn ids(members: &Members) -> Obsolete {
    Obsolete {
        services: members.services.iter().map(|service| service.id.clone()).collect(),
        networks: members.networks.iter().map(|network| network.id.clone()).collect(),
        data: members.data.iter().map(|version| version.id.clone()).collect(),
    }
}

pub(super) fn changes(members: &Members) -> impl Iterator<Item = Change> {
    let services = members.services.iter().map(|service| ("service", service.name()));
    let networks = members.networks.iter().map(|network| ("network", network.name()));
    let data = members.data.iter().map(|version| (version.spec.kind.name(), version.name()));
    services.chain(networks).chain(data).map(|(kind, name)| change(kind, name, Effect::Remove))
}

/// Returns the services that must go before `spec` is applied: obsolete ones that hold a host port, an
/// address or a volume of it, as after a change of name, and those whose mode changes.
pub(super) fn displaced(
    tables: &Tables,
    stack: &str,
    spec: &StackSpec,
    obsolete: &Members,
) -> Vec<ServiceId> {
    let mut wanted = BTreeSet::from_iter(spec.services.iter().flat_map(|service| claims(&service.spec)));
    if spec.services.iter().any(|service| !service.spec.routes.is_empty()) {
        wanted.extend(routes::PORTS.map(|port| port.to_string()));
    }
    let competing = obsolete
        .services
        .iter()
        .filter(|old| blocking_claims(old, &spec.services).any(|claim| wanted.contains(&claim)));
    let modes = BTreeMap::from_iter(spec.services.iter().map(|it| (it.name(), discriminant(&it.spec.mode))));
    let has_other_mode = |old: &Service| {
        old.spec.annotations.stack() == Some(stack) && modes[old.name()] != discriminant(&old.spec.mode)
    };
    let changing =
        modes.keys().filter_map(|name| tables.services().by_name(name)).filter(|old| has_other_mode(old));
    competing.chain(changing).map(|service| service.id.clone()).collect()
}

/// The ports, addresses and volumes that another service may have to wait for.
pub(super) fn claims(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let ports = spec.ports.iter().filter_map(|config| config.port()).map(|port| port.to_string());
    let addresses = spec.task.networks.iter().flat_map(|config| config.addresses.clone());
    let volumes = spec.task.container.mounts_of(MountType::Volume).map(|mount| mount.source.clone());
    ports.chain(addresses).chain(volumes).filter(|claim| !claim.is_empty())
}

/// The claims of a stored service, without the ports that it can keep until their takers run.
pub(super) fn blocking_claims(stored: &Service, services: &[StackService]) -> impl Iterator<Item = String> {
    let ports = stored.spec.ports.iter().filter_map(|config| config.port());
    let waiting = ports.filter(|port| moved_ports::can_wait(stored, services, *port));
    let waiting = BTreeSet::from_iter(waiting.map(|port| port.to_string()));
    claims(&stored.spec).filter(move |claim| !waiting.contains(claim))
}

/// Returns whether a task of these services may still run.
pub(super) fn is_stopping(view: &Tables, services: &[ServiceId]) -> bool {
    services.iter().flat_map(|service| view.tasks().by_service(service)).any(|task| may_still_run(view, task))
}

/// Returns whether the tasks of the removed services have ended, and have left their networks.
pub(super) fn is_released(view: &Tables, rollout: &Rollout) -> bool {
    let mut networks = rollout.obsolete.networks.iter().filter_map(|id| view.networks().get(id));
    !is_stopping(view, &rollout.displaced)
        && !is_stopping(view, &rollout.obsolete.services)
        && !networks.any(|network| edit::network::is_about_to_be_unused(view, network))
}

/// Removes the networks, secrets and configs. Returns why those remain that something else still uses.
pub(super) fn remove_resources(tx: &mut Transaction, obsolete: &Obsolete) -> Vec<String> {
    let mut errors = Vec::new();
    for id in &obsolete.networks {
        let Some(network) = tx.networks().get(id).cloned() else { continue };
        errors.extend(edit::network::remove(tx, &network, usize::MAX).err());
    }
    for id in &obsolete.data {
        let Some(version) = tx.data_objects().get(id).filter(|version| !version.is_retired).cloned() else {
            continue;
        };
        errors.extend(edit::data::remove(tx, &version).err());
    }
    errors.iter().map(ToString::to_string).collect()
}
