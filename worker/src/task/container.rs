//! Converts a task to the settings of its container. A field of the spec that cannot be converted is refused by its
//! name.

mod mounts;
mod unsupported;

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use engine::dns::SHORT_ID;
use engine::runtime::{self, ContainerConfig, Dns, HealthSettings, HostEntry, Resources, Ulimit};
use proto::model::template::{self, Context};
use proto::model::{HOST_GATEWAY, Task, TaskId};
use proto::wire;

use super::assigned::AssignedTask;
use crate::description::NodeInfo;

/// The label with the boot id during which a container was created: see `adopt`.
pub const BOOT_LABEL: &str = "swarm.boot-id";

/// The address of a task's own host name if the task has no network. Debian uses it as well.
const NO_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 1, 1));

/// The form that an entry of the spec for `/etc/hosts` must have.
const HOSTS_LINE: &str = "an IP address and names, as in /etc/hosts";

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
/// The entries of `/etc/hosts` lack the names of this node, see [`names_of_node`].
pub fn config(assigned: &AssignedTask, node: &NodeInfo, netns: PathBuf) -> Result<ContainerConfig, Error> {
    let task = &assigned.task;
    unsupported::refuse(task)?;
    let context = Context { task, node: &node.node_id, description: &node.description };
    let spec = &context.expand_container(&task.spec.container)?;
    let hostname = if spec.hostname.is_empty() { short_id(&task.id) } else { spec.hostname.as_str() };
    Ok(ContainerConfig {
        id: task.id.to_string(),
        image: spec.image.clone(),
        command: spec.command.clone(),
        args: spec.args.clone(),
        env: spec.env.clone(),
        dir: spec.dir.clone(),
        user: spec.user.clone(),
        groups: spec.groups.clone(),
        labels: labels(task, node),
        read_only: spec.read_only,
        init: spec.init.unwrap_or(false),
        tty: spec.tty,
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
        hosts: hosts(assigned, hostname)?,
        dns: dns(spec.dns_config.as_ref()),
        hostname: hostname.to_owned(),
        netns,
        ..ContainerConfig::default()
    })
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

fn short_id(id: &TaskId) -> &str {
    id.as_str().get(..SHORT_ID).unwrap_or(id.as_str())
}

/// The user's labels, and those that Docker gives to the containers of a swarm.
fn labels(task: &Task, node: &NodeInfo) -> std::collections::BTreeMap<String, String> {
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

fn stop_signal(spec: &wire::ContainerSpec) -> Result<Option<runtime::Signal>, Error> {
    let text = &spec.stop_signal;
    if text.is_empty() {
        return Ok(None);
    }
    let signal = text.parse();
    signal.map(Some).map_err(|_| Error::invalid("stop_signal", text, "a signal such as SIGTERM"))
}

fn resources(task: &Task) -> Result<Resources, Error> {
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
        ..Resources::default()
    })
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

/// The task's own addresses with its host name, and the entries of the spec: `address name [alias…]`. Those with the
/// address `host-gateway` are checked and left out.
fn hosts(assigned: &AssignedTask, hostname: &str) -> Result<Vec<HostEntry>, Error> {
    let mut own: Vec<_> = assigned.network.addresses().collect();
    if own.is_empty() {
        own.push(NO_ADDRESS);
    }
    let mut entries: Vec<HostEntry> =
        own.into_iter().map(|address| HostEntry { address, names: vec![hostname.to_owned()] }).collect();
    for line in &assigned.task.spec.container.hosts {
        let refuse = |expected| Err(Error::invalid("hosts", line, expected));
        let mut words = line.split_whitespace();
        let (address, names) =
            (words.next().unwrap_or_default(), words.map(str::to_owned).collect::<Vec<_>>());
        match address.parse() {
            _ if names.is_empty() => return refuse(HOSTS_LINE),
            Ok(address) => entries.push(HostEntry { address, names }),
            Err(_) if address != HOST_GATEWAY => return refuse(HOSTS_LINE),
            Err(_) if assigned.network.has_outbound_access() => {}
            Err(_) => return Err(Error::NoHostGateway),
        }
    }
    Ok(entries)
}

/// The names that stand for this node in the task's `/etc/hosts`. The address for them is known once the task has its
/// network.
pub fn names_of_node(assigned: &AssignedTask) -> Vec<String> {
    let entries = assigned.task.spec.container.hosts.iter().map(|line| line.split_whitespace());
    let of_node = entries.filter_map(|mut words| (words.next() == Some(HOST_GATEWAY)).then_some(words));
    of_node.flatten().map(str::to_owned).collect()
}

/// The servers are left out: the task sends queries to the name server of this node, which forwards them.
fn dns(config: Option<&wire::container_spec::DnsConfig>) -> Dns {
    let Some(config) = config else { return Dns::default() };
    Dns { search: config.search.clone(), options: config.options.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::samples;

    fn assigned(change: impl FnOnce(&mut wire::ContainerSpec)) -> AssignedTask {
        let mut task = samples::wire_task("t1234567890abcdef");
        let spec = task.spec.as_mut().unwrap().runtime.as_mut().unwrap();
        let wire::task_spec::Runtime::Container(container) = spec;
        change(container);
        task.try_into().unwrap()
    }

    fn converted(change: impl FnOnce(&mut wire::ContainerSpec)) -> Result<ContainerConfig, Error> {
        config(&assigned(change), &samples::node(), "/netns/t1".into())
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
    fn names_of_the_node_are_those_with_the_address_host_gateway() {
        let hosts = ["10.1.1.1 db", "host-gateway node n", "host-gateway host"].map(str::to_owned).to_vec();
        assert_eq!(names_of_node(&assigned(|spec| spec.hosts = hosts)), ["node", "n", "host"]);
        assert!(converted(|spec| spec.hosts = vec!["host-gateway".into()]).is_err(), "it names nothing");
    }

    #[test]
    fn errors_name_the_invalid_field() {
        type Case = (&'static str, fn(&mut wire::ContainerSpec));
        let cases: [Case; 7] = [
            ("stop_signal", |spec| spec.stop_signal = "SIGNOPE".into()),
            ("pids_limit", |spec| spec.pids_limit = -2),
            ("oom_score_adj", |spec| spec.oom_score_adj = 1001),
            ("hosts", |spec| spec.hosts = vec!["db:10.1.1.1".into()]),
            ("secrets", |spec| spec.secrets = vec![wire::SecretReference::default()]),
            ("open_stdin", |spec| spec.open_stdin = true),
            ("privileges.no_new_privileges", |spec| {
                spec.privileges = Some(wire::Privileges { no_new_privileges: true, ..Default::default() });
            }),
        ];
        for (field, change) in cases {
            let error = converted(change).unwrap_err().to_string();
            assert!(error.starts_with(field), "{field}: {error}");
        }
    }
}
