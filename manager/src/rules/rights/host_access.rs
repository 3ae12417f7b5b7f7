//! Finds the settings that give a task power over its node.
//!
//! `confine` drops them. Each other public function judges one row of `fields`, and describes the setting if
//! it gives that power.

use proto::model::{
    AppArmorMode, ContainerSpec, DEFAULT_CAPABILITIES, Driver, Mount, MountType, Namespace, NetworkMode,
    Privileges, SandboxId, SeccompMode, ServiceSpec, Volume, capability,
};
use raft_store::Tables;

use super::foreign::find_network;
use super::ownership::{may_be_equal, other_mounts_of, volume_name};
use crate::rules::validate::LOCAL_VOLUME_DRIVER;

const PRIORITY_LIMITS: [&str; 2] = ["rtprio", "nice"];

/// Drops the settings that give a container power over its node, except for its mounts.
pub(crate) fn confine(container: &mut ContainerSpec) {
    container.privileged = false;
    container.post_start.iter_mut().chain(&mut container.pre_stop).for_each(|hook| hook.privileged = false);
    container.pid = Namespace::Private;
    container.ipc = Namespace::Private;
    container.devices.clear();
    container.capability_add.retain(|name| is_default_capability(name));
    container.oom_score_adj = container.oom_score_adj.max(0);
    container.ulimits.retain(|limit| !PRIORITY_LIMITS.contains(&&*limit.name));

    if let Some(privileges) = &mut container.privileges {
        privileges.selinux = None;
        privileges.seccomp = None;
        privileges.apparmor = None;
    }
}

pub(super) fn mounts(tables: &Tables, spec: &ServiceSpec) -> Option<String> {
    // A volume keeps the options with which it was created, even for a task that mounts it by name alone.
    let is_bound_by_another = |mount: &&Mount| {
        let name = volume_name(spec, &mount.source);
        let mut stored = tables.volumes().iter().filter(|volume| may_be_equal(&name, volume.id.as_str()));
        other_mounts_of(tables, &name).any(|(_, other)| mounts_host(other))
            || stored.any(|volume| volume.driver.as_ref().is_some_and(has_host_options))
    };

    let container = &spec.task.container;
    let direct = container.mounts.iter().find(|mount| mounts_host(mount));
    direct.or_else(|| container.mounts_of(MountType::Volume).find(is_bound_by_another)).map(describe)
}

pub(super) fn privileged(_: &Tables, spec: &ServiceSpec) -> Option<String> {
    spec.task.container.has_privileged_process().then(|| "privileged mode".into())
}

pub(super) fn namespaces(_: &Tables, spec: &ServiceSpec) -> Option<String> {
    spec.task.container.uses_namespace_of_host().then(|| "a namespace of the host".into())
}

pub(super) fn devices(_: &Tables, spec: &ServiceSpec) -> Option<String> {
    (!spec.task.container.devices.is_empty()).then(|| "a device of the host".into())
}

pub(super) fn network_mode(_: &Tables, spec: &ServiceSpec) -> Option<String> {
    (spec.task.network_mode == NetworkMode::Host).then(|| "the host's network".into())
}

pub(super) fn metadata(_: &Tables, spec: &ServiceSpec) -> Option<String> {
    spec.task.allow_metadata.then(|| "access to the cloud's metadata service".into())
}

pub(super) fn capabilities(_: &Tables, spec: &ServiceSpec) -> Option<String> {
    spec.task
        .container
        .capability_add
        .iter()
        .any(|name| !is_default_capability(name))
        .then(|| "added capabilities".into())
}

pub(super) fn security_profile(_: &Tables, spec: &ServiceSpec) -> Option<String> {
    weakens_confinement(spec.task.container.privileges.as_ref()?).then(|| "another security profile".into())
}

pub(super) fn oom_score(_: &Tables, spec: &ServiceSpec) -> Option<String> {
    (spec.task.container.oom_score_adj < 0).then(|| "protection from the OOM killer".into())
}

pub(super) fn priority(_: &Tables, spec: &ServiceSpec) -> Option<String> {
    let is_raised = spec.task.container.ulimits.iter().any(|limit| PRIORITY_LIMITS.contains(&&*limit.name));
    is_raised.then(|| "a higher scheduling priority".into())
}

/// The sandbox of a verification may hold the files of a host, or the data of another swarm.
pub(super) fn sandbox(tables: &Tables, spec: &ServiceSpec) -> Option<String> {
    let is_clone = tables.services().by_name(&spec.annotations.name).is_some_and(|it| it.id.is_sandboxed());

    let mut networks = spec.task.networks.iter().filter_map(|config| find_network(tables, config));
    let is_attached = networks.any(|network| SandboxId::of_network(&network.id).is_some());

    let mounts_scratch = spec.task.container.mounts_of(MountType::Volume).any(|mount| {
        let name = volume_name(spec, &mount.source);
        tables.volumes().with_side_copies().any(|it| is_scratch(it) && may_be_equal(&name, it.id.as_str()))
    });
    (is_clone || is_attached || mounts_scratch).then(|| "access to the sandbox of a verification".into())
}

/// A scratch volume has a side copy of its own name until its node has deleted it.
fn is_scratch(volume: &Volume) -> bool {
    volume.side_copies.iter().any(|copy| copy.id.as_str() == volume.id.as_str())
}

fn is_default_capability(name: &str) -> bool {
    capability(name).is_some_and(|name| DEFAULT_CAPABILITIES.contains(&name))
}

fn weakens_confinement(Privileges { selinux, seccomp, apparmor, no_new_privileges: _ }: &Privileges) -> bool {
    selinux.as_ref().is_some_and(|context| *context != Default::default())
        || seccomp.as_ref().is_some_and(|seccomp| seccomp.mode != SeccompMode::Default)
        || apparmor.is_some_and(|mode| mode != AppArmorMode::Default)
}

fn mounts_host(mount: &Mount) -> bool {
    mount.kind == MountType::Bind || mount.volume_driver().is_some_and(has_host_options)
}

/// The options of a local volume can mount any path or device.
fn has_host_options(driver: &Driver) -> bool {
    let option = |name| driver.options.get(name).map_or("", String::as_str);
    let is_remote = ["nfs", "nfs4", "cifs"].contains(&option("type")) && !option("o").contains("bind");
    ["", LOCAL_VOLUME_DRIVER].contains(&&*driver.name) && !driver.options.is_empty() && !is_remote
}

fn describe(mount: &Mount) -> String {
    format!("the host mount {}", mount.source)
}
