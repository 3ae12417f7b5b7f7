//! Converts a task to the settings of its container.
//!
//! A task with a [defect](ContainerSpec::defects) is refused: running it without the setting could do harm unnoticed.

mod data;
mod mounts;
mod network;
mod privileges;

use std::collections::BTreeMap;

use engine::health::HealthSettings;
use engine::runtime::{ContainerConfig, Resources, SharedMemory, Ulimit};
use proto::log_driver;
use proto::model::template::{self, Context};
use proto::model::{
    AFFINITY_LABEL, ContainerSpec, Driver, GenericResource, HOST_GATEWAY, HealthCheck, Namespace,
    ONE_OFF_LABEL, Task, TaskSpec,
};

pub use data::add_data;
pub use network::{Netns, names_of_node};

use super::assigned::AssignedTask;
use crate::description::NodeInfo;

/// The label with the boot id during which a container was created: see `adopt`.
pub const BOOT_LABEL: &str = "swarm.boot-id";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(
        "--host with {HOST_GATEWAY} needs a route to the node: attach the service to a network that is not internal"
    )]
    NoHostGateway,
    #[error("{kind} {name}: {reason}")]
    Data { kind: &'static str, name: String, reason: String },
    #[error(transparent)]
    Setting(#[from] proto::convert::Error),
    #[error(transparent)]
    Template(#[from] template::Error),
}

/// The image in the settings is the one that the user has named. The caller replaces it by the one that was pulled.
/// The entries of `/etc/hosts` lack the names of this node, see [`names_of_node`], and [`add_data`] adds the secrets
/// and configs.
pub fn config(assigned: &AssignedTask, node: &NodeInfo, netns: Netns) -> Result<ContainerConfig, Error> {
    let task = &assigned.task;
    let context = Context { task, node: &node.node_id, description: &node.description };
    let spec = context.expand_container(&task.spec.container)?;
    if let Some(defect) = spec.defects().into_iter().next() {
        return Err(defect.into());
    }
    #[rustfmt::skip]
    let ContainerSpec {
        image, command, args, env, dir, user, groups, init, tty, open_stdin, stop_signal, stop_grace_period, health_check,
        hostname, read_only, mounts, privileged, privileges, devices, capability_add, capability_drop, sysctls, ulimits,
        oom_score_adj, labels, pid, ipc,
        // The runner executes these.
        post_start: _, pre_stop: _,
        // See `network`, `resources` and `data`. The login is only for the pull.
        hosts: _, dns: _, pids_limit: _, data_references: _, registry_auth: _,
    } = spec;
    let convert_mount =
        if task.service.is_sandboxed() { mounts::convert_for_sandbox } else { mounts::convert };
    // As in Docker, one empty word removes the entrypoint of the image.
    let clear_entrypoint = command == [""];
    let log_driver = checked_log_driver(task)?;
    // A one-off task belongs to its client, as a container of `run` does.
    let is_one_off = task.service_annotations.is_one_off();
    let mut config = ContainerConfig {
        id: task.id.to_string(),
        image,
        command: if clear_entrypoint { Vec::new() } else { command },
        clear_entrypoint,
        args,
        env: env.into_iter().chain(resource_variables(&task.generic_resources)).collect(),
        dir,
        user,
        groups,
        labels: with_swarm_labels(labels.to_map(), task, node),
        read_only,
        init: init.unwrap_or(false),
        tty,
        open_stdin,
        stdin_once: is_one_off,
        attachable: open_stdin || is_one_off,
        terminal_size: task.service_annotations.terminal_size(),
        log_driver: log_driver.name,
        log_options: log_driver.options,
        mounts: mounts.into_iter().map(convert_mount).collect(),
        stop_signal: stop_signal.as_deref().copied(),
        stop_grace: stop_grace_period,
        health: health_check.map(|check| health(*check)).unwrap_or_default(),
        resources: resources(&task.spec),
        privileged,
        cap_add: capability_add,
        cap_drop: capability_drop,
        sysctls,
        ulimits: ulimits.into_iter().map(ulimit).collect(),
        oom_score_adj: i32::try_from(oom_score_adj).ok().filter(|score| *score != 0),
        hostname,
        ..ContainerConfig::default()
    };
    set_namespaces(&mut config, &pid, &ipc);
    network::apply(&mut config, assigned, node, netns)?;
    privileges::confine(&mut config, *privileges.unwrap_or_default());
    privileges::share_private_mounts(&mut config, &task.service_annotations);
    privileges::add_devices(&mut config, &devices, &task.generic_resources);
    Ok(config)
}

fn ulimit(proto::model::Ulimit { name, soft, hard }: proto::model::Ulimit) -> Ulimit {
    Ulimit { name, soft, hard }
}

/// The runner adds the container whose namespaces this one joins.
fn set_namespaces(config: &mut ContainerConfig, pid: &Namespace, ipc: &Namespace) {
    config.host_pid = *pid == Namespace::Host;
    config.host_ipc = *ipc == Namespace::Host;
    config.shared_memory = match ipc {
        Namespace::Shareable => SharedMemory::Shareable,
        Namespace::None => SharedMemory::Absent,
        Namespace::Private | Namespace::Host | Namespace::Service(_) => SharedMemory::Private,
    };
}

fn health(check: HealthCheck) -> HealthSettings {
    let HealthCheck { test, interval, timeout, retries, start_period, start_interval } = check;
    HealthSettings {
        test: test.words(),
        interval: interval.unwrap_or_default(),
        timeout: timeout.unwrap_or_default(),
        start_period: start_period.unwrap_or_default(),
        start_interval: start_interval.unwrap_or_default(),
        retries,
    }
}

/// The manager gives a task the driver of its spec, or else the swarm's default.
fn checked_log_driver(task: &Task) -> Result<Driver, Error> {
    let Some(driver) = task.log_driver.as_ref().or(task.spec.log_driver.as_ref()) else {
        return Ok(Driver::default());
    };
    match log_driver::refused_settings(driver) {
        Some(error) => Err(error.within("log_driver").into()),
        None => Ok(driver.clone()),
    }
}

/// Tells the task its generic resources as Docker does: `DOCKER_RESOURCE_GPU=UUID1,UUID2`.
fn resource_variables(resources: &[GenericResource]) -> impl Iterator<Item = String> {
    let mut kinds: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for resource in resources {
        kinds.entry(resource.kind().to_uppercase()).or_default().push(match resource {
            GenericResource::Named { name, .. } => name.clone(),
            GenericResource::Discrete { count, .. } => count.to_string(),
        });
    }
    kinds.into_iter().map(|(kind, values)| format!("DOCKER_RESOURCE_{kind}={}", values.join(",")))
}

/// Adds the labels that Docker gives to the containers of a swarm.
fn with_swarm_labels(
    mut labels: BTreeMap<String, String>,
    task: &Task,
    node: &NodeInfo,
) -> BTreeMap<String, String> {
    let node_id = task.node.as_ref().map(ToString::to_string).unwrap_or_default();
    let own = [
        ("com.docker.swarm.task", String::new()),
        ("com.docker.swarm.task.id", task.id.to_string()),
        ("com.docker.swarm.task.name", task.annotations.name.clone()),
        ("com.docker.swarm.node.id", node_id),
        ("com.docker.swarm.service.id", task.service.to_string()),
        ("com.docker.swarm.service.name", task.service_annotations.name.clone()),
        (BOOT_LABEL, node.boot_id.clone()),
    ];
    labels.extend(own.map(|(name, value)| (name.to_owned(), value)));
    if let Some(service) = task.service_annotations.labels.get(ONE_OFF_LABEL) {
        labels.insert(ONE_OFF_LABEL.into(), service.clone());
    }
    if task.service_annotations.is_disposable() || task.service.is_sandboxed() {
        labels.insert(AFFINITY_LABEL.into(), "none".into());
    }
    labels
}

pub(super) fn resources(spec: &TaskSpec) -> Resources {
    #[rustfmt::skip]
    let TaskSpec {
        container, limits, reservations, swap_bytes, swappiness,
        // The task has the manager's choices for these.
        generic_resources: _, network_mode: _, networks: _, network_owner: _, egress: _, log_driver: _,
        allow_metadata: _,
        // Only managers use these.
        restart: _, placement: _, force_update: _,
    } = spec;
    let given = |amount: u64| (amount > 0).then_some(amount);
    Resources {
        nano_cpus: given(limits.nano_cpus),
        memory_bytes: given(limits.memory_bytes),
        pids: u64::try_from(container.pids_limit).ok().and_then(given),
        reserved_nano_cpus: given(reservations.nano_cpus),
        reserved_memory_bytes: given(reservations.memory_bytes),
        memory_swap_bytes: memory_and_swap(limits.memory_bytes, *swap_bytes),
        swappiness: *swappiness,
        ..Resources::default()
    }
}

/// The spec limits swap alone, the engine memory and swap together. Without a limit of memory there is no such sum.
fn memory_and_swap(memory_bytes: u64, swap_bytes: Option<i64>) -> Option<i64> {
    let swap = swap_bytes.filter(|_| memory_bytes > 0)?;
    Some(if swap < 0 { -1 } else { swap.saturating_add_unsigned(memory_bytes) })
}

#[cfg(test)]
mod tests {
    use proto::model::Signal;
    use proto::wire;

    use super::*;
    use crate::task::samples;

    fn converted(change: impl FnOnce(&mut wire::ContainerSpec)) -> Result<ContainerConfig, Error> {
        of_task(&samples::assigned(change))
    }

    fn of_task(assigned: &AssignedTask) -> Result<ContainerConfig, Error> {
        config(assigned, &samples::node(), Netns::Sandbox("/netns/t1".into()))
    }

    #[test]
    fn fields_are_converted() {
        let config = converted(|spec| {
            spec.env = vec!["SLOT={{.Task.Slot}}".into()];
            spec.stop_signal = "SIGINT".into();
            spec.pids_limit = 20;
            spec.hosts = vec!["10.1.1.1 db db2".into(), "host-gateway node".into()];
        })
        .unwrap();
        assert_eq!(config.hostname, "t1234567890a");
        assert_eq!(config.env, ["SLOT=2"]);
        assert_eq!(config.resources.pids, Some(20));
        assert_eq!(config.labels["com.docker.swarm.service.name"], "web");
        assert_eq!(config.stop_signal.map(Signal::number), Some(2));
        let hosts: Vec<_> = config.hosts.iter().map(|h| (h.address.to_string(), h.names.join(" "))).collect();
        let expected = [("10.0.9.3", "t1234567890a"), ("10.1.1.1", "db db2")];
        assert_eq!(hosts, expected.map(|(address, names)| (address.to_owned(), names.to_owned())));
    }

    #[test]
    fn settings_beside_the_container_are_converted() {
        let mut assigned = samples::assigned(|spec| spec.open_stdin = true);
        let resources = ["gpu=a", "ssd=3", "gpu=b"].map(|text| GenericResource::parse(text).unwrap());
        assigned.task.generic_resources = resources.into();
        assigned.task.log_driver = Some(Driver { name: "local".into(), options: BTreeMap::new() });
        let config = of_task(&assigned).unwrap();
        assert_eq!(config.env, ["DOCKER_RESOURCE_GPU=a,b", "DOCKER_RESOURCE_SSD=3"]);
        assert!(config.open_stdin && config.attachable && config.log_driver == "local");
        assert_eq!(config.cdi_devices, [""; 0]);
        std::sync::Arc::make_mut(&mut assigned.task.spec).container.devices =
            vec!["nvidia.com/gpu=all".parse().unwrap()];
        assert_eq!(of_task(&assigned).unwrap().cdi_devices, ["nvidia.com/gpu=a", "nvidia.com/gpu=b"]);
        assigned.task.log_driver = Some(Driver { name: "nope".into(), options: BTreeMap::new() });
        assert!(of_task(&assigned).unwrap_err().to_string().starts_with("log_driver.name"));
    }

    #[test]
    fn a_label_cannot_add_a_line_to_the_hosts() {
        let mut assigned = samples::assigned(|spec| spec.hostname = "{{.Service.Labels.k}}".into());
        assigned.task.service_annotations.labels.insert("k".into(), "a\n192.0.2.66 db".into());
        assert!(of_task(&assigned).unwrap_err().to_string().starts_with("hostname has the value"));
    }

    #[test]
    fn an_empty_command_removes_the_entrypoint() {
        let config = converted(|spec| spec.command = vec![String::new()]).unwrap();
        assert!(config.clear_entrypoint && config.command.is_empty());
    }

    #[test]
    fn swap_is_added_to_the_limit_of_memory() {
        for (memory, swap, sum) in [
            (100, None, None),
            (100, Some(0), Some(100)),
            (100, Some(50), Some(150)),
            (100, Some(-1), Some(-1)),
            (100, Some(i64::MAX), Some(i64::MAX)),
            (0, Some(50), None),
        ] {
            assert_eq!(memory_and_swap(memory, swap), sum, "{memory} {swap:?}");
        }
    }

    #[test]
    fn a_task_with_a_defect_is_refused() {
        let error = converted(|spec| spec.oom_score_adj = 1001).unwrap_err().to_string();
        assert!(error.starts_with("oom_score_adj has the value"), "{error}");
    }
}
