//! Finds the settings that give a task power over its node.
//!
//! The specs are destructured in full, so a new field does not compile until it is judged here.

use proto::model::{
    AppArmorMode, ContainerSpec, DEFAULT_CAPABILITIES, Driver, Mount, MountType, NetworkMode, Privileges,
    SeccompMode, ServiceSpec, TaskSpec, capability,
};
use raft_store::Tables;

use super::ownership::{may_be_equal, other_mounts_of, volume_name};
use crate::validate::LOCAL_VOLUME_DRIVER;

/// Describes the first such setting.
pub(super) fn host_access(tables: &Tables, spec: &ServiceSpec) -> Option<String> {
    // A volume keeps the options with which it was created, even for a task that mounts it by name alone.
    let is_bound_by_another = |mount: &&Mount| {
        let name = volume_name(spec, &mount.source);
        let mut stored = tables.volumes().filter(|volume| may_be_equal(&name, volume.id.as_str()));
        other_mounts_of(tables, &name).any(|(_, other)| mounts_host(other))
            || stored.any(|volume| volume.driver.as_ref().is_some_and(has_host_options))
    };
    let by_volume =
        || spec.task.container.mounts_of(MountType::Volume).find(is_bound_by_another).map(describe);
    let by_owner = || {
        let owner = tables.service_by_name(spec.task.network_owner.as_ref()?)?;
        of_task(&owner.spec.task).map(|_| format!("the network of the privileged service {}", owner.name()))
    };
    of_task(&spec.task).or_else(by_volume).or_else(by_owner)
}

fn of_task(task: &TaskSpec) -> Option<String> {
    #[rustfmt::skip]
    let TaskSpec {
        container, network_mode,
        // See `ownership`.
        networks: _, network_owner: _, log_driver: _,
        limits: _, reservations: _, generic_resources: _, swap_bytes: _, swappiness: _, restart: _,
        placement: _, force_update: _, egress: _,
    } = task;
    #[rustfmt::skip]
    let ContainerSpec {
        mounts, privileged, privileges, devices, capability_add, oom_score_adj, ulimits,
        // See `ownership`.
        data_references: _,
        // Only those of the task's own namespaces can be set.
        sysctls: _,
        image: _, registry_auth: _, labels: _, command: _, args: _, env: _, dir: _, user: _, groups: _, init: _, tty: _, open_stdin: _,
        stop_signal: _, stop_grace_period: _, health_check: _, hostname: _, hosts: _, dns: _, read_only: _, capability_drop: _,
        pids_limit: _,
    } = container;
    let is_default =
        |name: &String| capability(name).is_some_and(|name| DEFAULT_CAPABILITIES.contains(&name));
    let settings = [
        (*privileged, "privileged mode"),
        (!devices.is_empty(), "a device of the host"),
        (*network_mode == NetworkMode::Host, "the host's network"),
        (!capability_add.iter().all(is_default), "added capabilities"),
        (privileges.as_ref().is_some_and(weakens_confinement), "another security profile"),
        (*oom_score_adj < 0, "protection from the OOM killer"),
        (
            ulimits.iter().any(|limit| ["rtprio", "nice"].contains(&&*limit.name)),
            "a higher scheduling priority",
        ),
    ];
    let setting = settings.into_iter().find_map(|(is_set, name)| is_set.then(|| name.to_owned()));
    mounts.iter().find(|mount| mounts_host(mount)).map(describe).or(setting)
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
