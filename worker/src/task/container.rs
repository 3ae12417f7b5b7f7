//! Converts a task to the settings of its container. A field of the spec that cannot be converted is refused by its
//! name.

mod data;
mod mounts;
mod network;
mod privileges;
mod unsupported;

use std::collections::BTreeMap;

use engine::health::HealthSettings;
use engine::runtime::{self, ContainerConfig, Resources, Ulimit};
use proto::model::template::{self, Context};
use proto::model::{Driver, GenericResource, HOST_GATEWAY, Task};
use proto::wire;

pub use data::add_data;
pub use network::{Netns, names_of_node};

use super::assigned::AssignedTask;
use crate::description::NodeInfo;

/// The label with the boot id during which a container was created: see `adopt`.
pub const BOOT_LABEL: &str = "swarm.boot-id";
/// `HOST_NAME_MAX` of the kernel.
const MAX_HOSTNAME_BYTES: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{field} has the value {value:?}, expected {expected}")]
    Invalid { field: String, value: String, expected: &'static str },
    #[error("{0} is not supported by this version")]
    Unsupported(String),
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

impl Error {
    pub(super) fn invalid(field: impl Into<String>, value: impl ToString, expected: &'static str) -> Self {
        Self::Invalid { field: field.into(), value: value.to_string(), expected }
    }
}

/// The image in the settings is the one that the user has named. The caller replaces it by the one that was pulled.
/// The entries of `/etc/hosts` lack the names of this node, see [`names_of_node`], and [`add_data`] adds the secrets
/// and configs.
pub fn config(assigned: &AssignedTask, node: &NodeInfo, netns: Netns) -> Result<ContainerConfig, Error> {
    let task = &assigned.task;
    let context = Context { task, node: &node.node_id, description: &node.description };
    let spec = &context.expand_container(&task.spec.container)?;
    unsupported::refuse(task, spec)?;
    // As in Docker, one empty word removes the entrypoint of the image.
    let clear_entrypoint = spec.command == [""];
    let log_driver = log_driver(task).cloned().unwrap_or_default();
    let mut config = ContainerConfig {
        id: task.id.to_string(),
        image: spec.image.clone(),
        command: if clear_entrypoint { Vec::new() } else { spec.command.clone() },
        clear_entrypoint,
        args: spec.args.clone(),
        env: spec.env.iter().cloned().chain(resource_variables(&task.generic_resources)).collect(),
        dir: spec.dir.clone(),
        user: spec.user.clone(),
        groups: spec.groups.clone(),
        labels: labels(task, node),
        read_only: spec.read_only,
        init: spec.init.unwrap_or(false),
        tty: spec.tty,
        open_stdin: spec.open_stdin,
        attachable: spec.open_stdin,
        log_driver: log_driver.name,
        log_options: log_driver.options,
        mounts: mounts::read(&spec.mounts)?,
        stop_signal: stop_signal(spec)?,
        stop_grace: grace(spec)?,
        health: spec.healthcheck.as_ref().map(health).transpose()?.unwrap_or_default(),
        resources: resources(task)?,
        cap_add: spec.capability_add.clone(),
        cap_drop: spec.capability_drop.clone(),
        sysctls: spec.sysctls.clone(),
        ulimits: spec.ulimits.iter().map(ulimit).collect(),
        oom_score_adj: oom_score(spec.oom_score_adj)?,
        hostname: hostname(spec)?,
        ..ContainerConfig::default()
    };
    network::apply(&mut config, assigned, node, netns)?;
    privileges::apply(&mut config, spec)?;
    privileges::narrow_to_reserved_gpus(&mut config, &task.generic_resources);
    Ok(config)
}

/// Returns the time that a task may take to stop. `None` means Docker's default.
pub fn grace(spec: &wire::ContainerSpec) -> Result<Option<std::time::Duration>, Error> {
    let Some(grace) = spec.stop_grace_period else { return Ok(None) };
    let shown = format!("{}.{:09}s", grace.seconds, grace.nanos);
    let grace = grace.try_into();
    grace.map(Some).map_err(|_| Error::invalid("stop_grace_period", shown, "a duration that is not negative"))
}

fn health(config: &wire::HealthConfig) -> Result<HealthSettings, Error> {
    const KINDS: &str = "NONE, CMD and a program, or CMD-SHELL and a line";
    match config.test.first().map(String::as_str) {
        None | Some("NONE") => {}
        Some("CMD" | "CMD-SHELL") if config.test.len() > 1 => {}
        Some(_) => return Err(Error::invalid("healthcheck.test", config.test.join(" "), KINDS)),
    }
    let refuse = |_| Error::invalid("healthcheck.retries", config.retries, "0 or more");
    // The conversion of the task has checked the durations.
    let time = |time: Option<prost_types::Duration>| {
        time.and_then(|time| std::time::Duration::try_from(time).ok()).unwrap_or_default()
    };
    Ok(HealthSettings {
        test: config.test.clone(),
        interval: time(config.interval),
        timeout: time(config.timeout),
        start_period: time(config.start_period),
        start_interval: time(config.start_interval),
        retries: u32::try_from(config.retries).map_err(refuse)?,
    })
}

/// The driver of the task is that of its spec, or else the swarm's default.
fn log_driver(task: &Task) -> Option<&Driver> {
    task.log_driver.as_ref().or(task.spec.log_driver.as_ref())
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

/// The user's labels, and those that Docker gives to the containers of a swarm.
fn labels(task: &Task, node: &NodeInfo) -> BTreeMap<String, String> {
    let mut labels = task.spec.container.labels.clone();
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
    labels
}

/// The name becomes a word in `/etc/hosts`. Managers have stricter rules, but do not know the values of this node.
fn hostname(spec: &wire::ContainerSpec) -> Result<String, Error> {
    let name = &spec.hostname;
    if name.len() <= MAX_HOSTNAME_BYTES
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    {
        return Ok(name.clone());
    }
    Err(Error::invalid("hostname", name, "up to 64 letters, digits, - and ."))
}

fn stop_signal(spec: &wire::ContainerSpec) -> Result<Option<runtime::Signal>, Error> {
    let text = &spec.stop_signal;
    if text.is_empty() {
        return Ok(None);
    }
    let signal = text.parse();
    signal.map(Some).map_err(|_| Error::invalid("stop_signal", text, "a signal such as SIGTERM"))
}

pub(super) fn resources(task: &Task) -> Result<Resources, Error> {
    let pids = task.spec.container.pids_limit;
    if pids < -1 {
        return Err(Error::invalid("pids_limit", pids, "a number of processes, 0 or -1 for no limit"));
    }
    let (limits, reservations) = (task.spec.limits, task.spec.reservations);
    let given = |amount: u64| (amount > 0).then_some(amount);
    Ok(Resources {
        nano_cpus: given(limits.nano_cpus),
        memory_bytes: given(limits.memory_bytes),
        pids: u64::try_from(pids).ok().and_then(given),
        reserved_nano_cpus: given(reservations.nano_cpus),
        reserved_memory_bytes: given(reservations.memory_bytes),
        memory_swap_bytes: memory_and_swap(limits.memory_bytes, task.spec.swap_bytes),
        swappiness: task.spec.swappiness,
        ..Resources::default()
    })
}

/// The spec limits swap alone, the engine memory and swap together. Without a limit of memory there is no such sum.
fn memory_and_swap(memory_bytes: u64, swap_bytes: Option<i64>) -> Option<i64> {
    let swap = swap_bytes.filter(|_| memory_bytes > 0)?;
    Some(if swap < 0 { -1 } else { swap.saturating_add_unsigned(memory_bytes) })
}

fn ulimit(limit: &wire::container_spec::Ulimit) -> Ulimit {
    Ulimit { name: limit.name.clone(), soft: limit.soft, hard: limit.hard }
}

fn oom_score(score: i64) -> Result<Option<i32>, Error> {
    match i32::try_from(score) {
        Ok(0) => Ok(None),
        Ok(score) if (-1000..=1000).contains(&score) => Ok(Some(score)),
        _ => Err(Error::invalid("oom_score_adj", score, "-1000 to 1000")),
    }
}

#[cfg(test)]
mod tests {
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
        assert_eq!(config.stop_signal.map(runtime::Signal::number), Some(2));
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
            vec!["nvidia.com/gpu=all".into()];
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
    fn errors_name_the_invalid_field() {
        type Case = (&'static str, fn(&mut wire::ContainerSpec));
        let cases: [Case; 4] = [
            ("stop_signal", |spec| spec.stop_signal = "SIGNOPE".into()),
            ("pids_limit", |spec| spec.pids_limit = -2),
            ("oom_score_adj", |spec| spec.oom_score_adj = 1001),
            ("hosts", |spec| spec.hosts = vec!["db:10.1.1.1".into()]),
        ];
        for (field, change) in cases {
            let error = converted(change).unwrap_err().to_string();
            assert!(error.starts_with(field), "{field}: {error}");
        }
    }
}
