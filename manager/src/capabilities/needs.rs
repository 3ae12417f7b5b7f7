//! Lists the capabilities that it takes to store a service, to run a task, and to manage a swarm.

use proto::capabilities::{Capabilities, Capability};
use proto::model::{
    DataTarget, Network, NetworkMode, PortConfig, ServiceSpec, Task, TaskPolicy, TaskSpec, data_references,
};
use proto::wire::mount::Type;
use proto::wire::privileges::seccomp_opts::SeccompMode;
use raft_store::{Kind, Tables};

use crate::volume_affinity;

/// The capabilities that a manager or a client needs to read the spec and to write it again unchanged.
pub(crate) fn to_store_service(spec: &ServiceSpec) -> Capabilities {
    let of_service = used([
        (spec.mode.is_job(), Capability::Jobs),
        (spec.rebalance_on_join, Capability::Rebalancing),
        (!spec.ports.is_empty(), Capability::PublishedPorts),
        (volume_affinity::are_placed(&spec.task), Capability::VolumePlacements),
        (!spec.task.generic_resources.is_empty(), Capability::GenericResources),
        (data_references(&spec.task.container).any(|data| data.is_pinned), Capability::PinnedData),
    ]);
    of_service.chain(of_task_spec(&spec.task)).collect()
}

/// The capabilities that a worker needs for a task on `networks`. Without them, the worker would reject the task, or run it
/// without the feature.
pub(crate) fn to_run(task: &Task, networks: &[&Network]) -> Capabilities {
    let ports = || task.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    let of_networking = used([
        (ports().next().is_some(), Capability::PublishedPorts),
        (ports().any(PortConfig::is_in_mesh), Capability::RoutingMesh),
        (ports().any(|port| port.host_ip.is_some() || !port.allow.is_empty()), Capability::RestrictedPorts),
        (networks.iter().any(|network| !network.spec.is_node_local()), Capability::Overlays),
        (networks.iter().any(|network| network.spec.is_node_local()), Capability::NodeLocalNetworks),
    ]);
    of_networking.chain(of_container(task)).chain(of_task_spec(&task.spec)).collect()
}

/// The capabilities that a new manager needs to read the store.
pub(crate) fn to_manage(tables: &Tables) -> Capabilities {
    let has_policy =
        tables.cluster().is_some_and(|cluster| cluster.spec.task_policy != TaskPolicy::default());
    let of_swarm = used([
        (tables.count(Kind::DataObject) > 0, Capability::Data),
        (tables.count(Kind::VolumePlacement) > 0, Capability::VolumePlacements),
        (has_policy, Capability::TaskPolicy),
        (tables.ingress_network().is_some(), Capability::PublishedPorts),
        (tables.networks().any(|network| network.spec.is_node_local()), Capability::NodeLocalNetworks),
        (tables.nodes().any(|node| !node.containers.is_empty()), Capability::AttachableNetworks),
    ]);
    let specs =
        tables.services().flat_map(|service| std::iter::once(&service.spec).chain(&service.previous_spec));
    of_swarm.chain(specs.flat_map(|spec| to_store_service(spec).iter())).collect()
}

/// The features that every manager can store, but not every worker can run.
fn of_container(task: &Task) -> impl Iterator<Item = Capability> + use<> {
    let container = &task.spec.container;
    let mounts = |kind| container.mounts.iter().filter(move |mount| mount.r#type() == kind);
    let has_bind_options = mounts(Type::Bind)
        .filter_map(|mount| mount.bind_options.as_ref())
        .any(|bind| bind.createmountpoint || bind.readonlynonrecursive || bind.readonlyforcerecursive);
    let has_data_in_env =
        data_references(container).any(|data| matches!(data.target(), DataTarget::Variable(_)));
    let (log, privileges) = (task.log_driver.as_ref(), container.privileges.as_ref());
    let logs_elsewhere = log.is_some_and(|log| !matches!(log.name.as_str(), "" | "json-file" | "local"));
    let seccomp = privileges.and_then(|privileges| privileges.seccomp.as_ref());
    used([
        (mounts(Type::Volume).next().is_some(), Capability::Volumes),
        (has_bind_options, Capability::BindOptions),
        (has_data_in_env, Capability::DataInEnv),
        (logs_elsewhere, Capability::LogDrivers),
        (log.is_some_and(|log| !log.options.is_empty()), Capability::LogOptions),
        (seccomp.is_some_and(|seccomp| seccomp.mode() != SeccompMode::Default), Capability::Seccomp),
        (privileges.is_some_and(|privileges| privileges.no_new_privileges), Capability::NoNewPrivileges),
        (container.open_stdin, Capability::OpenStdin),
    ])
}

/// The features that both managers and workers must know.
fn of_task_spec(spec: &TaskSpec) -> impl Iterator<Item = Capability> + use<> {
    used([
        (data_references(&spec.container).next().is_some(), Capability::Data),
        (spec.container.privileged, Capability::Privileged),
        (!spec.container.devices.is_empty(), Capability::Devices),
        (spec.swap_bytes.is_some() || spec.swappiness.is_some(), Capability::Swap),
        (spec.network_mode != NetworkMode::Attached, Capability::NetworkModes),
    ])
}

fn used<const N: usize>(features: [(bool, Capability); N]) -> impl Iterator<Item = Capability> {
    features.into_iter().filter_map(|(is_used, capability)| is_used.then_some(capability))
}
