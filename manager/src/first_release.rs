//! Lists what version 0.1 lacks, for swarms that are being upgraded from it.
//!
//! A manager of that version could not apply such an entry of the log, or would drop the unknown part when it writes the
//! object again. A worker would reject the task, or run it without the feature.

use proto::model::{NetworkMode, ServiceSpec, Task, TaskPolicy, TaskSpec, data_references};
use proto::wire::mount::Type;
use proto::wire::privileges::seccomp_opts::SeccompMode;
use raft_store::{Kind, Tables};

use crate::error::Error;
use crate::placement::volumes;

/// Refuses `feature` while the swarm has a manager of that version.
pub(crate) fn check(tables: &Tables, feature: &str) -> Result<(), Error> {
    obstacle(tables, feature).map_or(Ok(()), |reason| Err(Error::Precondition(reason)))
}

/// The reason of that refusal, for errors that say more.
pub(crate) fn obstacle(tables: &Tables, feature: &str) -> Option<String> {
    tables.first_release_manager().map(|old| reason("manager", old.hostname(), feature))
}

/// `current` is the spec that an update replaces. The old manager knows what that has.
pub(crate) fn check_service(
    tables: &Tables,
    spec: &ServiceSpec,
    current: Option<&ServiceSpec>,
) -> Result<(), Error> {
    let is_new =
        |feature: &&str| current.is_none_or(|current| !of_service(current).any(|had| had == *feature));
    of_service(spec).find(is_new).map_or(Ok(()), |feature| check(tables, feature))
}

/// Refuses the node `name`, which runs that version, as a manager once the store has something that it does not know.
pub(crate) fn check_new_manager(tables: &Tables, name: &str) -> Result<(), Error> {
    let has_policy =
        tables.cluster().is_some_and(|cluster| cluster.spec.task_policy != TaskPolicy::default());
    let has_ports = tables.services().any(|service| !service.spec.ports.is_empty());
    let of_swarm = used([
        (tables.count(Kind::DataObject) > 0, "secrets and configs"),
        (tables.count(Kind::VolumePlacement) > 0, "placements of volumes"),
        (has_policy, "a policy for tasks"),
        (has_ports || tables.ingress_network().is_some(), "published ports"),
        (tables.networks().any(|network| network.spec.is_node_local()), "networks other than overlays"),
        (tables.nodes().any(|node| !node.containers.is_empty()), "attachable networks"),
    ]);
    let specs =
        tables.services().flat_map(|service| std::iter::once(&service.spec).chain(&service.previous_spec));
    let feature = of_swarm.chain(specs.flat_map(|spec| of_service(spec))).next();
    feature.map_or(Ok(()), |feature| Err(Error::Precondition(reason("node", name, feature))))
}

/// Returns the first feature of the task that a worker of that version lacks.
pub(crate) fn worker_lacks(task: &Task) -> Option<&'static str> {
    let container = &task.spec.container;
    let mounts = |kind| container.mounts.iter().filter(move |mount| mount.r#type() == kind);
    let has_new_bind_options = mounts(Type::Bind)
        .filter_map(|mount| mount.bind_options.as_ref())
        .any(|bind| bind.createmountpoint || bind.readonlynonrecursive || bind.readonlyforcerecursive);
    let (log, privileges) = (task.log_driver.as_ref(), container.privileges.as_ref());
    let seccomp = privileges.and_then(|privileges| privileges.seccomp.as_ref());
    let of_workers = used([
        (mounts(Type::Volume).next().is_some(), "volumes"),
        (has_new_bind_options, "these options of bind mounts"),
        (log.is_some_and(|log| !matches!(log.name.as_str(), "" | "json-file" | "local")), "this log driver"),
        (log.is_some_and(|log| !log.options.is_empty()), "options of the log driver"),
        (seccomp.is_some_and(|seccomp| seccomp.mode() != SeccompMode::Default), "settings of seccomp"),
        (privileges.is_some_and(|privileges| privileges.no_new_privileges), "no-new-privileges"),
        (container.open_stdin, "an open stdin"),
    ]);
    of_task(&task.spec).chain(of_workers).next()
}

/// The features of the service that managers of that version lack.
fn of_service(spec: &ServiceSpec) -> impl Iterator<Item = &'static str> + use<> {
    let of_managers = used([
        (spec.mode.is_job(), "jobs"),
        (spec.rebalance_on_join, "rebalancing"),
        (volumes::are_placed(&spec.task), "placements of volumes"),
        (!spec.task.generic_resources.is_empty(), "generic resources"),
    ]);
    of_managers.chain(of_task(&spec.task))
}

/// The features of the task that both managers and workers of that version lack.
fn of_task(spec: &TaskSpec) -> impl Iterator<Item = &'static str> + use<> {
    used([
        (data_references(&spec.container).next().is_some(), "secrets and configs"),
        (spec.container.privileged, "privileged tasks"),
        (!spec.container.devices.is_empty(), "devices"),
        (spec.swap_bytes.is_some() || spec.swappiness.is_some(), "settings of swap"),
        (spec.network_mode != NetworkMode::Attached, "the networks host and none"),
    ])
}

fn used<const N: usize>(features: [(bool, &'static str); N]) -> impl Iterator<Item = &'static str> {
    features.into_iter().filter_map(|(is_used, feature)| is_used.then_some(feature))
}

fn reason(role: &str, name: &str, feature: &str) -> String {
    format!("{role} {name} runs a version without {feature}: upgrade it first")
}
