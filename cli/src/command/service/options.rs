//! The options that `service create` and `service update` share. Only those that are given change the spec.

mod mode;
mod privileges;
mod resources;
mod rolling;
mod schedule;
mod traffic;

use std::time::Duration;

use anyhow::Result;
use clap::builder::BoolishValueParser;
use clap::{Arg, Args, ValueEnum};
use proto::model::{AFFINITY_LABEL, Mode, RestartPolicy, setting_labels};
use proto::wire;
use proto::wire::endpoint_spec::ResolutionMode;

use super::image::ImageOptions;
use crate::input::health::Health;
use crate::input::settings;
use crate::output::warning::warn;
use crate::units;
pub use mode::scaled;
pub use schedule::announcement;
pub use traffic::TrafficChanges;

#[derive(Debug, Args)]
pub struct Options {
    #[command(flatten)]
    pub scaling: mode::Scaling,
    #[command(flatten)]
    scheduling: schedule::Scheduling,
    #[command(flatten)]
    traffic: traffic::Traffic,
    /// Addresses to which the service's name resolves: vip (one virtual address) or dnsrr (the addresses of its
    /// tasks)
    #[arg(long, value_enum, ignore_case = true)]
    endpoint_mode: Option<EndpointMode>,
    /// Send connections to a task on the same node, as long as that node has a ready one
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    prefer_local: Option<bool>,

    /// Command that replaces the image's entry point
    #[arg(long, value_name = "COMMAND", value_parser = settings::words)]
    entrypoint: Option<std::vec::Vec<String>>,
    /// Working directory in the containers
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// User: <name|uid>[:<group|gid>]
    #[arg(short, long)]
    user: Option<String>,
    /// Host name of the containers
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Mount the containers' root file system read-only
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    read_only: Option<bool>,
    /// Allocate a pseudo-terminal
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    tty: Option<bool>,
    /// Run an init process in each container, which forwards signals and reaps processes
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    init: Option<bool>,
    /// Signal that stops the container
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Time to wait for a container to stop before killing it
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    stop_grace_period: Option<Duration>,
    /// OOM score adjustment, -1000 to 1000: the kernel kills processes with high values first if memory runs
    /// out
    #[arg(long, value_name = "SCORE", value_parser = clap::value_parser!(i64).range(-1000..=1000))]
    oom_score_adj: Option<i64>,

    #[command(flatten)]
    privileges: privileges::Privileges,
    #[command(flatten)]
    resources: resources::Resources,

    /// When to replace a task that has exited: none (never), on-failure or any (always)
    #[arg(long, value_enum, ignore_case = true)]
    restart_condition: Option<RestartCondition>,
    /// Delay before replacing a task that has exited
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    restart_delay: Option<Duration>,
    /// Maximum number of replacements; 0 for no limit
    #[arg(long, value_name = "N")]
    restart_max_attempts: Option<u64>,
    /// Time window in which replacements are counted for --restart-max-attempts
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    restart_window: Option<Duration>,

    #[command(flatten)]
    rolling: rolling::Rolling,

    /// Log driver: json-file, local, journald, syslog, fluentd, gelf or none; changing it drops the previous driver's options
    #[arg(long, value_name = "DRIVER")]
    log_driver: Option<String>,
    /// Option of the log driver, such as max-size=10m
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    log_opt: Vec<(String, String)>,

    #[command(flatten)]
    pub image: ImageOptions,
    #[command(flatten)]
    health: Health,
}

/// Makes the word behind a flag its value even if it begins with a hyphen, as in Docker. So `--args -v` works, and the
/// error for a negative number names its flag.
pub fn with_any_value(argument: Arg) -> Arg {
    let needs_value = argument.get_action().takes_values() && !argument.is_require_equals_set();
    if needs_value && !argument.is_positional() { argument.allow_hyphen_values(true) } else { argument }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum EndpointMode {
    Vip,
    Dnsrr,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum RestartCondition {
    None,
    OnFailure,
    Any,
}

impl Options {
    /// Applies the options that were given to `spec`, whose image must be set already. `mode` is its mode so far.
    pub fn apply(&self, mode: Mode, spec: &mut wire::ServiceSpec) -> Result<()> {
        let keys = spec.annotations.iter().flat_map(|annotations| annotations.labels.keys());
        for key in keys.filter(|key| key.starts_with(setting_labels::PREFIX) && *key != AFFINITY_LABEL) {
            warn(format_args!("the label {key} has no effect: swarmctl has flags for swarmd's settings"));
        }
        self.scaling.apply(mode, spec)?;
        self.scheduling.apply(mode, spec)?;
        self.rolling.apply(mode, spec)?;
        self.traffic.apply(spec)?;
        spec.prefer_local = self.prefer_local.unwrap_or(spec.prefer_local);
        if let Some(mode) = self.endpoint_mode {
            let mode = match mode {
                EndpointMode::Vip => ResolutionMode::Vip,
                EndpointMode::Dnsrr => ResolutionMode::Dnsrr,
            };
            spec.endpoint.get_or_insert_default().mode = mode.into();
        }
        let task = spec.task.get_or_insert_default();
        self.resources.apply(task)?;
        self.apply_restart(task);
        self.apply_logging(task);
        let container = task.container_mut();
        self.apply_container(container);
        self.privileges.apply(container);
        self.health.apply(container)?;
        self.image.set_login(container)
    }

    fn apply_container(&self, container: &mut wire::ContainerSpec) {
        set(&mut container.command, self.entrypoint.as_ref());
        set(&mut container.dir, self.workdir.as_ref());
        set(&mut container.user, self.user.as_ref());
        set(&mut container.hostname, self.hostname.as_ref());
        set(&mut container.read_only, self.read_only.as_ref());
        set(&mut container.tty, self.tty.as_ref());
        set(&mut container.stop_signal, self.stop_signal.as_ref());
        set(&mut container.oom_score_adj, self.oom_score_adj.as_ref());
        if self.init.is_some() {
            container.init = self.init;
        }
        if let Some(period) = self.stop_grace_period {
            container.stop_grace_period = period.try_into().ok();
        }
    }

    fn apply_restart(&self, task: &mut wire::TaskSpec) {
        use wire::restart_policy::RestartCondition as Condition;
        let policy = task.restart.get_or_insert_with(|| (&RestartPolicy::default()).into());
        if let Some(condition) = self.restart_condition {
            let condition = match condition {
                RestartCondition::None => Condition::None,
                RestartCondition::OnFailure => Condition::OnFailure,
                RestartCondition::Any => Condition::Any,
            };
            policy.condition = condition.into();
        }
        set_duration(&mut policy.delay, self.restart_delay);
        set(&mut policy.max_attempts, self.restart_max_attempts.as_ref());
        set_duration(&mut policy.window, self.restart_window);
    }

    fn apply_logging(&self, task: &mut wire::TaskSpec) {
        if let Some(name) = self.log_driver.as_ref().filter(|name| !name.is_empty()) {
            task.log_driver = Some(wire::Driver { name: name.clone(), ..Default::default() });
        }
        if !self.log_opt.is_empty() {
            let driver = task
                .log_driver
                .get_or_insert_with(|| wire::Driver { name: "json-file".into(), ..Default::default() });
            driver.options.extend(self.log_opt.iter().cloned());
        }
    }
}

/// Returns a value from a list as the user writes it.
fn word(value: impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

fn set<T: Clone>(field: &mut T, given: Option<&T>) {
    if let Some(value) = given {
        field.clone_from(value);
    }
}

fn set_duration(field: &mut Option<prost_types::Duration>, given: Option<Duration>) {
    if let Some(value) = given {
        *field = value.try_into().ok();
    }
}
