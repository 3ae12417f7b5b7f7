//! Lists the capabilities that it takes to store a service, to run a task, and to manage a swarm.
//!
//! The specs are destructured in full, so a new field does not compile until it is listed here.

use std::sync::Arc;

use proto::capabilities::{Capabilities, Capability};
use proto::model::{
    ContainerSpec, DataTarget, FILES_IMAGE_LABEL, HostCertificate, Issuer, MountType, Namespace, Network,
    NetworkMode, PortConfig, PortIndex, ScaleMetric, SeLinuxContext, SeccompMode, ServiceId, ServiceSpec,
    Task, TaskPolicy, TaskSpec,
};
use raft_store::{Kind, Tables};

use crate::rules::volumes::{affinity, edit};

/// The capabilities that a manager needs to read the spec and to write it again unchanged.
pub(crate) fn to_store_service(spec: &ServiceSpec) -> Capabilities {
    #[rustfmt::skip]
    let ServiceSpec {
        mode, rebalance_on_join, at_most_one, prefer_local, ports, task, dependencies, volume_group, autoscale,
        routes, inbound, timeout,
        // Only jobs have a schedule.
        schedule: _,
        // No task notices if a manager drops it.
        has_empty_limits: _,
        // Every release knows these.
        annotations: _, update: _, rollback: _, endpoint: _,
    } = spec;
    let of_service = used([
        (mode.is_job(), Capability::Jobs),
        (*rebalance_on_join, Capability::Rebalancing),
        (*at_most_one, Capability::AtMostOne),
        (*prefer_local, Capability::PreferLocal),
        (timeout.is_some(), Capability::TimeLimits),
        (task.container.relabels(), Capability::SeLinux),
        (autoscale.is_some(), Capability::Autoscaling),
        (spec.scales_on(ScaleMetric::Requests), Capability::RouteTraffic),
        (!routes.is_empty(), Capability::Routes),
        (has_route_options(spec), Capability::RouteOptions),
        (has_cors_options(spec), Capability::RouteCors),
        (inbound.is_set(), Capability::Policy),
        (!ports.is_empty(), Capability::PublishedPorts),
        (affinity::are_placed(spec), Capability::VolumePlacements),
        (!dependencies.is_empty() || !volume_group.is_empty(), Capability::Stacks),
        (!task.generic_resources.is_empty(), Capability::GenericResources),
        (task.container.data_references.iter().any(|data| data.is_pinned), Capability::PinnedData),
    ]);
    of_service.chain(of_task_spec(task)).collect()
}

/// The capabilities that a client needs to send the spec back unchanged. Unlike a manager, it need not know what the
/// values mean that it keeps.
pub(crate) fn to_update_service(spec: &ServiceSpec) -> Capabilities {
    let mut rest = spec.clone();
    let container = &mut Arc::make_mut(&mut rest.task).container;

    container.privileges = None;
    container.data_references.iter_mut().for_each(|reference| reference.file.clear());
    for options in container.mounts.iter_mut().filter_map(|mount| mount.volume.as_mut()) {
        options.labels.remove(FILES_IMAGE_LABEL);
    }
    to_store_service(&rest)
}

/// The capabilities that a worker needs for a task on `networks`. Without them, the worker would reject the task, or run it
/// without the feature.
pub(crate) fn to_run(tables: &Tables, task: &Task, networks: &[&Network]) -> Capabilities {
    let ports = || task.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    let of_networking = used([
        (ports().next().is_some(), Capability::PublishedPorts),
        (
            networks.iter().any(|network| network.spec.ingress) || ports().any(PortConfig::is_in_mesh),
            Capability::RoutingMesh,
        ),
        (ports().any(|port| port.host_ip.is_some() || !port.allow.is_empty()), Capability::RestrictedPorts),
        (networks.iter().any(|network| !network.spec.is_node_local()), Capability::Overlays),
        (networks.iter().any(|network| network.spec.has_multicast()), Capability::Multicast),
        (networks.iter().any(|network| network.has_floating_addresses()), Capability::FloatingAddresses),
        (networks.iter().any(|network| network.spec.is_bridge()), Capability::SwarmBridges),
        (
            task.spec.egress.is_set()
                || networks.iter().any(|network| tables.network_usage().has_policy(&network.id)),
            Capability::PolicyEnforcement,
        ),
        (networks.iter().any(|network| network.spec.is_node_local()), Capability::NodeLocalNetworks),
    ]);
    of_networking.chain(of_container(task)).chain(of_task_spec(&task.spec)).collect()
}

/// The capabilities that a new manager needs to read the store.
pub(crate) fn to_manage(tables: &Tables) -> Capabilities {
    let has_policy =
        tables.cluster().is_some_and(|cluster| cluster.spec.task_policy != TaskPolicy::default());
    let has_acme = tables.cluster().is_some_and(|cluster| cluster.spec.acme != Default::default());
    let shares_ports = tables
        .services()
        .iter()
        .any(|service| shares_mesh_port(tables, &service.id, &service.endpoint.ports));
    let of_swarm = used([
        (tables.count(Kind::DataObject) > 0, Capability::Data),
        (tables.count(Kind::Volume) > 0, Capability::VolumePlacements),
        (tables.volumes().iter().any(|volume| !edit::is_plain_placement(volume)), Capability::VolumeObjects),
        (tables.count(Kind::BackupTarget) > 0, Capability::VolumeCopies),
        (tables.count(Kind::VolumeOperation) > 0, Capability::VolumeCopies),
        (tables.volumes().iter().any(|volume| volume.is_undecided()), Capability::DataInventory),
        (tables.volumes().iter().any(|volume| edit::uses_copies(volume)), Capability::VolumeCopies),
        (tables.volumes().iter().any(|volume| volume.has_history_setting()), Capability::VolumeHistory),
        (tables.standbys().iter().any(|standby| standby.history.is_some()), Capability::VolumeHistory),
        (tables.volumes().iter().any(|volume| !volume.slot_copies.is_empty()), Capability::SafeData),
        (tables.volumes().iter().any(|volume| !volume.writer_images.is_empty()), Capability::SafeData),
        (tables.volumes().iter().any(|it| it.is_excluded || it.id.is_per_node()), Capability::SafeData),
        (tables.revisions().iter().any(|it| it.spec.storage.needs_safe_data()), Capability::SafeData),
        (tables.count(Kind::Lease) > 0, Capability::VolumeCopies),
        (tables.count(Kind::Stack) > 0, Capability::Stacks),
        (tables.revisions().iter().any(|revision| revision.spec.home.is_some()), Capability::OneNodeStacks),
        (tables.services().iter().any(|service| service.is_stopped()), Capability::StoppedServices),
        (tables.services().one_offs().next().is_some(), Capability::OneOffTasks),
        (tables.count(Kind::SwarmImage) > 0, Capability::SwarmImages),
        (uses_stack_rights(tables), Capability::StackRights),
        (tables.tasks().exceeds_old_limit(), Capability::ManyTasks),
        (tables.count(Kind::Token) + tables.count(Kind::Dashboard) > 0, Capability::Accounts),
        (tables.oidc_provider().is_some(), Capability::Oidc),
        (uses_delivery(tables), Capability::Delivery),
        (uses_checked_backups(tables), Capability::CheckedBackups),
        (tables.upgrade().is_some(), Capability::Upgrades),
        (tables.cluster().is_some_and(|cluster| !cluster.release_keys.is_empty()), Capability::ReleaseKeys),
        (
            has_acme || tables.count(Kind::Issuer) + tables.count(Kind::HostCertificate) > 0,
            Capability::Routes,
        ),
        (tables.cluster().is_some_and(|cluster| cluster.spec.uses_wireguard()), Capability::Underlay),
        (tables.tokens().iter().any(|token| token.is_suspended), Capability::SuspendedTokens),
        (uses_certificate_control(tables), Capability::CertificateControl),
        (keeps_route_options(tables), Capability::RouteOptions),
        (recorded_specs(tables).any(has_cors_options), Capability::RouteCors),
        (tables.policy_limits().iter().any(|limit| limit.limits_routes()), Capability::RouteLimits),
        (has_policy, Capability::TaskPolicy),
        (tables.networks().iter().any(|network| network.spec.has_policy()), Capability::Policy),
        (tables.networks().ingress().is_some(), Capability::PublishedPorts),
        (tables.networks().iter().any(|network| network.spec.has_multicast()), Capability::Multicast),
        (shares_ports, Capability::SharedPorts),
        (tables.networks().iter().any(|network| network.spec.is_node_local()), Capability::NodeLocalNetworks),
        (tables.nodes().iter().any(|node| !node.containers.is_empty()), Capability::AttachableNetworks),
    ]);
    let specs = tables
        .services()
        .iter()
        .flat_map(|service| std::iter::once(&service.spec).chain(&service.previous_spec));
    let of_targets = tables.notify_targets().iter().map(|target| target.kind.capability());
    of_swarm.chain(of_targets).chain(specs.flat_map(|spec| to_store_service(spec).iter())).collect()
}

fn uses_delivery(tables: &Tables) -> bool {
    tables.count(Kind::Source) > 0
        || tables.revisions().iter().any(|revision| revision.spec.image_updates.is_some())
}

fn uses_checked_backups(tables: &Tables) -> bool {
    let mut targets = tables.backup_targets().iter();
    tables.timeline().is_some()
        || targets.any(|it| !it.damaged_repositories.is_empty() || !it.storage.bucket_lookup.is_empty())
        || tables.backups().iter().any(|backup| backup.is_lost())
}

fn uses_certificate_control(tables: &Tables) -> bool {
    let has_request = |certificate: &HostCertificate| {
        certificate.issued.as_ref().is_some_and(|issued| issued.renewal.is_manual())
            || certificate.retired.iter().any(|retired| retired.must_revoke)
    };
    tables.cluster().is_some_and(|cluster| cluster.spec.acme.secrets().next().is_some())
        || tables.issuers().by_name(Issuer::NEXT_INTERNAL).is_some()
        || tables.host_certificates().iter().any(|certificate| has_request(certificate))
}

fn has_route_options(spec: &ServiceSpec) -> bool {
    spec.routes.iter().any(|route| !route.is_basic())
}

fn has_cors_options(spec: &ServiceSpec) -> bool {
    spec.routes.iter().any(|route| route.needed_capability() == Capability::RouteCors)
}

/// Looks beyond the services: at the proxy's settings, and at the history of stacks.
fn keeps_route_options(tables: &Tables) -> bool {
    tables.cluster().is_some_and(|cluster| cluster.spec.proxy != Default::default())
        || recorded_specs(tables).any(has_route_options)
}

fn recorded_specs(tables: &Tables) -> impl Iterator<Item = &ServiceSpec> {
    tables.revisions().iter().flat_map(|revision| &revision.spec.services).map(|service| &service.spec)
}

fn uses_stack_rights(tables: &Tables) -> bool {
    tables.count(Kind::PolicyLimit) > 0
        || tables.tokens().iter().any(|token| token.grant.needs_stack_rights())
        || tables.swarm_images().iter().any(|image| !image.stacks.is_empty())
}

/// Returns whether only its address keeps one of the service's `ports` from conflicting with another port in the mesh.
pub(super) fn shares_mesh_port(tables: &Tables, service: &ServiceId, ports: &[PortConfig]) -> bool {
    let own = PortIndex::from_iter(ports);
    ports.iter().filter(|config| config.host_ip.is_some()).any(|config| {
        let everywhere = PortConfig { host_ip: None, ..config.clone() };
        let is_repeated = config.is_in_mesh() && own.overlapping(&everywhere).nth(1).is_some();
        is_repeated || tables.services().port_conflict(service, &everywhere).is_some()
    })
}

/// The features that every manager can store, but not every worker can run.
fn of_container(task: &Task) -> impl Iterator<Item = Capability> + use<> {
    #[rustfmt::skip]
    let container @ ContainerSpec {
        data_references, privileges, open_stdin, mounts: _,
        // See `of_task_spec`.
        privileged: _, devices: _, pid: _, ipc: _, post_start: _, pre_stop: _,
        // Every release runs these.
        image: _, registry_auth: _, labels: _, command: _, args: _, env: _, dir: _, user: _, groups: _, init: _, tty: _,
        stop_signal: _, stop_grace_period: _, health_check: _, hostname: _, hosts: _, dns: _, read_only: _,
        capability_add: _, capability_drop: _, sysctls: _, ulimits: _, pids_limit: _, oom_score_adj: _,
    } = &task.spec.container;
    let has_bind_options = container
        .mounts_of(MountType::Bind)
        .filter_map(|mount| mount.bind)
        .any(|bind| bind.create_source || bind.read_only_non_recursive || bind.read_only_force_recursive);
    let has_binds = container.mounts_of(MountType::Bind).next().is_some();
    let has_data_in_env = data_references.iter().any(|data| matches!(data.target(), DataTarget::Variable(_)));
    let log = task.log_driver.as_ref();
    let privileges = privileges.as_ref();
    let logs_elsewhere = log.is_some_and(|log| !matches!(log.name.as_str(), "" | "json-file" | "local"));
    let seccomp = privileges.and_then(|privileges| privileges.seccomp.as_ref());
    used([
        (container.mounts_of(MountType::Volume).next().is_some(), Capability::Volumes),
        (has_bind_options, Capability::BindOptions),
        (task.service.is_sandboxed() && has_binds, Capability::FilesOnlyBinds),
        (has_data_in_env, Capability::DataInEnv),
        (logs_elsewhere, Capability::LogDrivers),
        (log.is_some_and(|log| !log.options.is_empty()), Capability::LogOptions),
        (seccomp.is_some_and(|seccomp| seccomp.mode != SeccompMode::Default), Capability::Seccomp),
        (privileges.is_some_and(|privileges| privileges.no_new_privileges), Capability::NoNewPrivileges),
        (*open_stdin, Capability::OpenStdin),
        (task.service_annotations.is_one_off(), Capability::OneOffTasks),
        (task.swarm_image.is_some(), Capability::SwarmImages),
    ])
}

/// The features that both managers and workers must know.
fn of_task_spec(spec: &TaskSpec) -> impl Iterator<Item = Capability> + use<> {
    #[rustfmt::skip]
    let TaskSpec {
        container, swap_bytes, swappiness, network_mode, network_owner, egress, allow_metadata,
        // See the callers.
        generic_resources: _, networks: _, log_driver: _,
        // Every release knows these.
        limits: _, reservations: _, restart: _, placement: _, force_update: _,
    } = spec;
    let has_archive =
        container.data_references.iter().any(|data| matches!(data.target(), DataTarget::Archive(_)));
    let selinux = container.privileges.as_ref().and_then(|privileges| privileges.selinux.as_ref());
    used([
        (has_archive || network_owner.is_some(), Capability::Stacks),
        (container.files_images().next().is_some(), Capability::VolumeObjects),
        (!container.data_references.is_empty(), Capability::Data),
        (container.privileged, Capability::Privileged),
        (container.pid != Namespace::Private || container.ipc != Namespace::Private, Capability::Namespaces),
        (container.hooks().next().is_some(), Capability::Hooks),
        (selinux.is_some_and(SeLinuxContext::chooses_label), Capability::SeLinux),
        (egress.is_set(), Capability::Policy),
        (*allow_metadata, Capability::MetadataAccess),
        (!container.devices.is_empty(), Capability::Devices),
        (swap_bytes.is_some() || swappiness.is_some(), Capability::Swap),
        (*network_mode != NetworkMode::Attached, Capability::NetworkModes),
    ])
}

fn used<const N: usize>(features: [(bool, Capability); N]) -> impl Iterator<Item = Capability> {
    features.into_iter().filter_map(|(is_used, capability)| is_used.then_some(capability))
}
