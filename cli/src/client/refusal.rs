//! Words the daemon's refusal of a value in terms of the command line.
//!
//! The daemon's status names the field of the request. The user typed a flag, so the flag takes the field's place.

use std::fmt;

use clap::Command;
use proto::field::FieldError;

/// The paths of fields without their indexes, in two parts, and the flags that set them. A second word is a key within
/// the value of the flag. The first entry that fits counts.
const FLAGS: &[(&str, &[(&str, &str)])] = &[
    (
        "",
        &[
            ("data_path_port", "data-path-port"),
            ("default_addr_pool", "default-addr-pool"),
            ("default_addr_pool_mask_length", "default-addr-pool-mask-length"),
        ],
    ),
    (
        "spec.",
        &[
            ("annotations.labels", "label"),
            ("annotations.name", "name"),
            ("attachable", "attachable"),
            ("ca_config.external_cas.ca_cert", "external-ca cacert"),
            ("ca_config.external_cas", "external-ca"),
            ("ca_config.node_cert_expiry", "cert-expiry"),
            ("ca_config.signing_ca_cert", "ca-cert"),
            ("ca_config.signing_ca_key", "ca-key"),
            ("config_from", "config-from"),
            ("dispatcher.heartbeat_period", "dispatcher-heartbeat"),
            ("driver_config.name", "driver"),
            ("driver_config.options", "opt"),
            ("endpoint.ports", "publish"),
            ("ingress", "ingress"),
            ("internal", "internal"),
            ("ipam.configs.gateway", "gateway"),
            ("ipam.configs.range", "ip-range"),
            ("ipam.configs.reserved", "aux-address"),
            ("ipam.configs.subnet", "subnet"),
            ("ipam.driver.name", "ipam-driver"),
            ("ipam.driver.options", "ipam-opt"),
            ("ipv6_enabled", "ipv6"),
            ("mode.replicated.replicas", "replicas"),
            ("mode.replicated_job.max_concurrent", "max-concurrent"),
            ("mode.replicated_job.total_completions", "replicas"),
            ("orchestration.task_history_retention_limit", "task-history-limit"),
            ("raft.keep_old_snapshots", "max-snapshots"),
            ("raft.log_entries_for_slow_followers", "log-entries-for-slow-followers"),
            ("raft.snapshot_interval", "snapshot-interval"),
            ("rebalance_on_join", "rebalance"),
            ("rollback.delay", "rollback-delay"),
            ("rollback.failure_action", "rollback-failure-action"),
            ("rollback.max_failure_ratio", "rollback-max-failure-ratio"),
            ("rollback.monitor", "rollback-monitor"),
            ("rollback.order", "rollback-order"),
            ("schedule.cron", "schedule"),
            ("schedule.missed", "schedule-missed"),
            ("schedule.overlap", "schedule-overlap"),
            ("schedule.timezone", "schedule-timezone"),
            ("schedule", "schedule"),
            ("task_policy.allow_devices", "allow-devices"),
            ("task_policy.allow_privileged", "allow-privileged"),
            ("update.delay", "update-delay"),
            ("update.failure_action", "update-failure-action"),
            ("update.max_failure_ratio", "update-max-failure-ratio"),
            ("update.monitor", "update-monitor"),
            ("update.order", "update-order"),
        ],
    ),
    (
        "spec.task.",
        &[
            ("log_driver.name", "log-driver"),
            ("log_driver.options", "log-opt"),
            ("networks.addresses", "network ip"),
            ("networks.aliases", "network alias"),
            ("networks.driver_attachment_opts", "network driver-opt"),
            ("networks.target", "network name"),
            ("networks", "network"),
            ("placement.constraints", "constraint"),
            ("placement.max_replicas", "replicas-max-per-node"),
            ("placement.preferences", "placement-pref"),
            ("resources.limits.memory_bytes", "limit-memory"),
            ("resources.limits.nano_cpus", "limit-cpu"),
            ("resources.memory_swappiness", "memory-swappiness"),
            ("resources.reservations.generic", "generic-resource"),
            ("resources.reservations.memory_bytes", "reserve-memory"),
            ("resources.reservations.nano_cpus", "reserve-cpu"),
            ("resources.swap_bytes", "memory-swap"),
            ("restart.condition", "restart-condition"),
            ("restart.delay", "restart-delay"),
            ("restart.window", "restart-window"),
        ],
    ),
    (
        "spec.task.container.",
        &[
            ("args", "args"),
            ("capability_add", "cap-add"),
            ("capability_drop", "cap-drop"),
            ("command", "entrypoint"),
            ("configs.config_name", "config"),
            ("configs.file.name", "config target"),
            ("configs.file", "config"),
            ("configs", "config"),
            ("devices", "device"),
            ("dir", "workdir"),
            ("dns_config.nameservers", "dns"),
            ("dns_config.options", "dns-option"),
            ("dns_config.search", "dns-search"),
            ("env", "env"),
            ("groups", "group"),
            ("healthcheck.interval", "health-interval"),
            ("healthcheck.retries", "health-retries"),
            ("healthcheck.start_interval", "health-start-interval"),
            ("healthcheck.start_period", "health-start-period"),
            ("healthcheck.test", "health-cmd"),
            ("healthcheck.timeout", "health-timeout"),
            ("hostname", "hostname"),
            ("hosts", "host"),
            ("image", "image"),
            ("labels", "container-label"),
            ("mounts.tmpfs_options.mode", "mount tmpfs-mode"),
            ("mounts.tmpfs_options.size_bytes", "mount tmpfs-size"),
            ("mounts.volume_options.driver_config.name", "mount volume-driver"),
            ("mounts.volume_options.driver_config.options", "mount volume-opt"),
            ("mounts.volume_options.labels", "mount volume-label"),
            ("mounts.volume_options.subpath", "mount volume-subpath"),
            ("mounts", "mount"),
            ("oom_score_adj", "oom-score-adj"),
            ("pids_limit", "limit-pids"),
            ("privileged", "privileged"),
            ("secrets.file.name", "secret target"),
            ("secrets.file", "secret"),
            ("secrets.secret_name", "secret"),
            ("secrets", "secret"),
            ("stop_grace_period", "stop-grace-period"),
            ("stop_signal", "stop-signal"),
            ("sysctls", "sysctl"),
            ("ulimits", "ulimit"),
            ("user", "user"),
        ],
    ),
];

/// The daemon's refusal of one field of a request.
#[derive(Debug)]
pub struct Refusal {
    pub message: String,
    pub cause: FieldError,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Refusal {}

impl Refusal {
    /// Returns a message that names a flag of `command` instead of the field, or `None` if no flag sets the field.
    pub fn in_terms_of(&self, command: &Command) -> Option<String> {
        let FieldError { field, value, reason } = &self.cause;
        let words = flag_and_keys(&without_indexes(field))?;
        let (flag, keys) = words.split_at(words.find(' ').unwrap_or(words.len()));
        let value = value.as_ref().map(|value| format!(" {value:?}")).unwrap_or_default();
        Some(format!("{}{keys}{value}: {reason}", spelling(command, flag)))
    }
}

/// Turns `mounts[0].source` into `mounts.source`, and `env[HOME]` into `env.HOME`.
fn without_indexes(path: &str) -> String {
    let parts = path.split(['[', ']']).map(|part| part.trim_start_matches('.'));
    let names: Vec<&str> = parts.filter(|part| !part.bytes().all(|byte| byte.is_ascii_digit())).collect();
    names.join(".")
}

/// Returns the flag for `path`, followed by the part of the path that lies within the flag's value.
fn flag_and_keys(path: &str) -> Option<String> {
    FLAGS.iter().find_map(|(outer, fields)| {
        let path = path.strip_prefix(outer)?;
        fields.iter().find_map(|(field, flag)| match path.strip_prefix(field)? {
            "" => Some((*flag).to_owned()),
            inner => Some(format!("{flag} {}", inner.strip_prefix('.')?)),
        })
    })
}

/// Updates have `--env-add` for `--env`. A command without the flag takes the value as an argument, or has read it from
/// the object.
fn spelling(command: &Command, flag: &str) -> String {
    let mut flags = command.get_arguments().filter_map(clap::Arg::get_long);
    let own = flags.find(|own| *own == flag || own.strip_suffix("-add") == Some(flag));
    own.map_or_else(|| flag.to_owned(), |own| format!("--{own}"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::Cli;

    #[test]
    fn the_flag_takes_the_place_of_the_field() {
        let root = Cli::command();
        let service = root.find_subcommand("service").unwrap();
        for (verb, field, value, shown) in [
            ("create", "dir", Some("a: b"), Some(r#"--workdir "a: b": no"#)),
            ("create", "mounts[12].source", Some("a"), Some(r#"--mount source "a": no"#)),
            ("create", "env[F]", None, Some("--env F: no")),
            ("update", "env[F]", None, Some("--env-add F: no")),
            ("create", "image", Some("A"), Some(r#"image "A": no"#)),
            ("update", "image", Some("A"), Some(r#"--image "A": no"#)),
            ("create", "secrets[0]", None, Some("--secret: no")),
            ("update", "configs[1].file.uid", Some("a"), Some(r#"--config-add uid "a": no"#)),
            (
                "create",
                "mounts[0].volume_options.driver_config.options[o]",
                None,
                Some("--mount volume-opt o: no"),
            ),
            ("create", "environment", None, None),
        ] {
            let field = format!("spec.task.container.{field}");
            let cause = FieldError { field, value: value.map(Into::into), reason: "no".into() };
            let refusal = Refusal { message: String::new(), cause };
            assert_eq!(refusal.in_terms_of(service.find_subcommand(verb).unwrap()).as_deref(), shown);
        }
    }

    #[test]
    fn all_flags_of_the_table_exist() {
        let root = Cli::command();
        let commands: Vec<_> = root.get_subcommands().flat_map(Command::get_subcommands).collect();
        for (_, words) in FLAGS.iter().flat_map(|(_, fields)| *fields) {
            let flag = words.split(' ').next().unwrap();
            assert!(commands.iter().any(|command| spelling(command, flag) != flag), "{flag}");
        }
    }
}
