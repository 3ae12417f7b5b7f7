//! Converts the spec of a container.
//!
//! Invariant: everything that is refused here has been refused by the managers of all releases, so stored specs open.

mod mount;
mod privileges;
mod references;

use super::Error;
use super::scalar::{boxed, duration, duration_out, each, parse, parse_optional};
use crate::model::{ContainerSpec, DnsConfig, HealthCheck, HealthTest, LifecycleHook, Sensitive, Ulimit};
use crate::wire::{self, container_spec};

const SIGNAL: &str = "a signal such as SIGTERM or 15";
const HOST_ENTRY: &str = "an IP address and names, in this order";
const DEVICE: &str = "<path>[:<path in the container>][:<rwm>] with absolute paths, or a CDI name such as \
                      nvidia.com/gpu=all";

impl TryFrom<wire::ContainerSpec> for ContainerSpec {
    type Error = Error;

    fn try_from(spec: wire::ContainerSpec) -> Result<Self, Error> {
        if spec.isolation != i32::from(container_spec::Isolation::IsolationDefault) {
            return Err(Error::unsupported("isolation", "isolation modes"));
        }
        if spec.pids_limit < -1 {
            return Err(Error::invalid(
                "pids_limit",
                spec.pids_limit,
                "a number of processes, or 0 or -1 for no limit",
            ));
        }
        let hosts = spec.hosts.iter().map(|line| parse("hosts", line, HOST_ENTRY));
        Ok(Self {
            image: spec.image,
            registry_auth: spec.pull_options.map(|options| Sensitive::new(options.registry_auth)),
            labels: spec.labels.into(),
            command: spec.command,
            args: spec.args,
            env: spec.env,
            dir: spec.dir,
            user: spec.user,
            groups: spec.groups,
            init: spec.init,
            tty: spec.tty,
            open_stdin: spec.open_stdin,
            stop_signal: parse_optional("stop_signal", &spec.stop_signal, SIGNAL)?,
            stop_grace_period: duration("stop_grace_period", spec.stop_grace_period)?,
            health_check: boxed("healthcheck", spec.healthcheck)?,
            hostname: spec.hostname,
            hosts: hosts.collect::<Result<_, _>>()?,
            dns: boxed("dns_config", spec.dns_config)?,
            read_only: spec.read_only,
            mounts: each("mounts", spec.mounts, TryInto::try_into)?,
            data_references: references::read(spec.secrets, spec.configs)?,
            privileged: spec.privileged,
            privileges: boxed("privileges", spec.privileges)?,
            devices: each("devices", spec.devices, |device| parse("", &device, DEVICE))?,
            capability_add: spec.capability_add,
            capability_drop: spec.capability_drop,
            sysctls: spec.sysctls,
            ulimits: spec.ulimits.into_iter().map(Into::into).collect(),
            pids_limit: spec.pids_limit,
            oom_score_adj: spec.oom_score_adj,
            pid: parse("pid", &spec.pid, "host or service:<name>")?,
            ipc: parse("ipc", &spec.ipc, "private, shareable, none, host or service:<name>")?,
            post_start: spec.post_start.into_iter().map(Into::into).collect(),
            pre_stop: spec.pre_stop.into_iter().map(Into::into).collect(),
        })
    }
}

impl From<&ContainerSpec> for wire::ContainerSpec {
    fn from(spec: &ContainerSpec) -> Self {
        let pull_options =
            |auth: &Sensitive<String>| container_spec::PullOptions { registry_auth: auth.expose().clone() };
        Self {
            image: spec.image.clone(),
            pull_options: spec.registry_auth.as_ref().map(pull_options),
            labels: spec.labels.to_map(),
            command: spec.command.clone(),
            args: spec.args.clone(),
            env: spec.env.clone(),
            dir: spec.dir.clone(),
            user: spec.user.clone(),
            groups: spec.groups.clone(),
            init: spec.init,
            tty: spec.tty,
            open_stdin: spec.open_stdin,
            stop_signal: spec.stop_signal.as_ref().map(ToString::to_string).unwrap_or_default(),
            stop_grace_period: spec.stop_grace_period.and_then(duration_out),
            healthcheck: spec.health_check.as_deref().map(Into::into),
            hostname: spec.hostname.clone(),
            hosts: spec.hosts.iter().map(ToString::to_string).collect(),
            dns_config: spec.dns.as_deref().map(Into::into),
            read_only: spec.read_only,
            mounts: spec.mounts.iter().map(Into::into).collect(),
            secrets: references::secrets(spec),
            configs: references::configs(spec),
            privileged: spec.privileged,
            privileges: spec.privileges.as_deref().map(Into::into),
            devices: spec.devices.iter().map(ToString::to_string).collect(),
            capability_add: spec.capability_add.clone(),
            capability_drop: spec.capability_drop.clone(),
            sysctls: spec.sysctls.clone(),
            ulimits: spec.ulimits.iter().map(Into::into).collect(),
            pids_limit: spec.pids_limit,
            oom_score_adj: spec.oom_score_adj,
            isolation: container_spec::Isolation::IsolationDefault.into(),
            pid: spec.pid.to_string(),
            ipc: spec.ipc.to_string(),
            post_start: spec.post_start.iter().map(Into::into).collect(),
            pre_stop: spec.pre_stop.iter().map(Into::into).collect(),
        }
    }
}

impl From<wire::LifecycleHook> for LifecycleHook {
    fn from(wire::LifecycleHook { command, env, dir, user, privileged }: wire::LifecycleHook) -> Self {
        Self { command, env, dir, user, privileged }
    }
}

impl From<&LifecycleHook> for wire::LifecycleHook {
    fn from(hook: &LifecycleHook) -> Self {
        let LifecycleHook { command, env, dir, user, privileged } = hook.clone();
        Self { command, env, dir, user, privileged }
    }
}

impl TryFrom<wire::HealthConfig> for HealthCheck {
    type Error = Error;

    fn try_from(config: wire::HealthConfig) -> Result<Self, Error> {
        let test = HealthTest::from_words(&config.test);
        let retries = u32::try_from(config.retries);
        Ok(Self {
            test: test.map_err(|expected| Error::invalid("test", config.test.join(" "), expected))?,
            interval: duration("interval", config.interval)?,
            timeout: duration("timeout", config.timeout)?,
            retries: retries.map_err(|_| {
                Error::invalid("retries", config.retries, "1 or more, or 0 to use the image's setting")
            })?,
            start_period: duration("start_period", config.start_period)?,
            start_interval: duration("start_interval", config.start_interval)?,
        })
    }
}

impl From<&HealthCheck> for wire::HealthConfig {
    fn from(check: &HealthCheck) -> Self {
        Self {
            test: check.test.words(),
            interval: check.interval.and_then(duration_out),
            timeout: check.timeout.and_then(duration_out),
            retries: i32::try_from(check.retries).unwrap_or(i32::MAX),
            start_period: check.start_period.and_then(duration_out),
            start_interval: check.start_interval.and_then(duration_out),
        }
    }
}

impl TryFrom<container_spec::DnsConfig> for DnsConfig {
    type Error = Error;

    fn try_from(config: container_spec::DnsConfig) -> Result<Self, Error> {
        let nameservers =
            config.nameservers.iter().map(|server| parse("nameservers", server, "an IP address"));
        Ok(Self {
            nameservers: nameservers.collect::<Result<_, _>>()?,
            search: config.search,
            options: config.options,
        })
    }
}

impl From<&DnsConfig> for container_spec::DnsConfig {
    fn from(config: &DnsConfig) -> Self {
        Self {
            nameservers: config.nameservers.iter().map(ToString::to_string).collect(),
            search: config.search.clone(),
            options: config.options.clone(),
        }
    }
}

impl From<container_spec::Ulimit> for Ulimit {
    fn from(limit: container_spec::Ulimit) -> Self {
        Self { name: limit.name, soft: limit.soft, hard: limit.hard }
    }
}

impl From<&Ulimit> for container_spec::Ulimit {
    fn from(limit: &Ulimit) -> Self {
        Self { name: limit.name.clone(), soft: limit.soft, hard: limit.hard }
    }
}
