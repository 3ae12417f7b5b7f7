//! The options that `service create` and `service update` share. Only those that are given change the spec.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::builder::BoolishValueParser;
use clap::{Args, ValueEnum};
use proto::model::{self, RestartPolicy, UpdateConfig};
use proto::wire;
use proto::wire::endpoint_spec::ResolutionMode;

use super::image::ImageOptions;
use crate::health::Health;
use crate::{settings, units};

#[derive(Debug, Args)]
pub struct Options {
    /// Number of tasks
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    replicas: Option<String>,
    /// Maximum number of tasks on one node; 0 for no limit
    #[arg(long, value_name = "N")]
    replicas_max_per_node: Option<u64>,
    /// Addresses to which the service's name resolves: vip (one virtual address) or dnsrr (the addresses of its
    /// tasks)
    #[arg(long, value_enum, ignore_case = true)]
    endpoint_mode: Option<EndpointMode>,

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
    /// Signal that stops the program
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Time that a program has to stop before it is killed
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    stop_grace_period: Option<Duration>,
    /// OOM score adjustment, -1000 to 1000: the kernel kills processes with high values first if memory runs
    /// out
    #[arg(long, value_name = "SCORE", allow_hyphen_values = true, value_parser = clap::value_parser!(i64).range(-1000..=1000))]
    oom_score_adj: Option<i64>,

    /// Maximum number of CPUs for each task, such as 0.5
    #[arg(long, value_name = "CPUS", value_parser = units::nano_cpus)]
    limit_cpu: Option<u64>,
    /// Maximum memory of each task, such as 512m
    #[arg(long, value_name = "BYTES", value_parser = units::bytes)]
    limit_memory: Option<u64>,
    /// Maximum number of processes of each task; 0 for no limit
    #[arg(long, value_name = "N")]
    limit_pids: Option<u32>,
    /// CPUs that are reserved for each task
    #[arg(long, value_name = "CPUS", value_parser = units::nano_cpus)]
    reserve_cpu: Option<u64>,
    /// Memory that is reserved for each task
    #[arg(long, value_name = "BYTES", value_parser = units::bytes)]
    reserve_memory: Option<u64>,

    /// When a task that has ended is replaced: none (never), on-failure or any (always)
    #[arg(long, value_enum, ignore_case = true)]
    restart_condition: Option<RestartCondition>,
    /// Time before a task that has ended is replaced
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    restart_delay: Option<Duration>,
    /// Maximum number of replacements; 0 for no limit
    #[arg(long, value_name = "N")]
    restart_max_attempts: Option<u64>,
    /// Time window in which replacements are counted for --restart-max-attempts
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    restart_window: Option<Duration>,

    /// Number of tasks that are updated at the same time; 0 for all
    #[arg(long, value_name = "N")]
    update_parallelism: Option<u64>,
    /// Time between updates of tasks
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    update_delay: Option<Duration>,
    /// Order of an update: the old task stops before the new one starts (stop-first) or afterwards (start-first)
    #[arg(long, value_enum, ignore_case = true)]
    update_order: Option<UpdateOrder>,
    /// Action when a new task fails: pause or continue
    #[arg(long, value_enum, ignore_case = true)]
    update_failure_action: Option<FailureAction>,
    /// Time after the start of a new task in which its failure counts as a failed update
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    update_monitor: Option<Duration>,
    /// Share of the tasks that may fail in an update, 0 to 1
    #[arg(long, value_name = "RATIO")]
    update_max_failure_ratio: Option<f32>,

    /// Log driver: only json-file is supported
    #[arg(long, value_name = "DRIVER")]
    log_driver: Option<String>,
    /// Option of the log driver: json-file has none yet
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair, hide = true)]
    log_opt: Vec<(String, String)>,

    #[command(flatten)]
    pub image: ImageOptions,
    #[command(flatten)]
    health: Health,
    #[command(flatten)]
    unsupported: Unsupported,
}

/// Flags of Docker whose features this version does not have. They are declared so that the error names the
/// feature instead of an unknown flag.
#[derive(Debug, Args)]
struct Unsupported {
    #[arg(long, alias = "secret-add", hide = true, value_parser = unsupported("secrets"))]
    secret: Option<Infallible>,
    #[arg(long, alias = "config-add", hide = true, value_parser = unsupported("configs"))]
    config: Option<Infallible>,
}

fn unsupported(feature: &'static str) -> impl Fn(&str) -> Result<Infallible, String> + Clone {
    move |_| Err(format!("{feature} are not supported by this version"))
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

#[derive(Clone, Copy, Debug, ValueEnum)]
enum UpdateOrder {
    StopFirst,
    StartFirst,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FailureAction {
    Pause,
    Continue,
}

impl Options {
    /// Applies the options that were given to `spec`, whose image and mode must be set already.
    pub fn apply(&self, spec: &mut wire::ServiceSpec) -> Result<()> {
        self.apply_mode(spec)?;
        if let Some(mode) = self.endpoint_mode {
            let mode = match mode {
                EndpointMode::Vip => ResolutionMode::Vip,
                EndpointMode::Dnsrr => ResolutionMode::Dnsrr,
            };
            spec.endpoint.get_or_insert_default().mode = mode.into();
        }
        self.apply_update(spec);
        let task = spec.task.get_or_insert_default();
        self.apply_resources(task);
        self.apply_restart(task);
        self.apply_logging(task);
        if let Some(max) = self.replicas_max_per_node {
            task.placement.get_or_insert_default().max_replicas = max;
        }
        let container = container(task);
        self.apply_container(container);
        self.health.apply(container)?;
        self.image.set_login(container)
    }

    fn apply_mode(&self, spec: &mut wire::ServiceSpec) -> Result<()> {
        let Some(replicas) = &self.replicas else { return Ok(()) };
        let Ok(replicas) = replicas.parse() else {
            bail!("--replicas {replicas}: expected a number, 0 or more");
        };
        match &mut spec.mode {
            Some(wire::service_spec::Mode::Replicated(replicated)) => replicated.replicas = replicas,
            _ => bail!(
                "--replicas {replicas}: a global service has one task on each node; leave --replicas out"
            ),
        }
        Ok(())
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
        set(&mut container.pids_limit, self.limit_pids.map(i64::from).as_ref());
        if self.init.is_some() {
            container.init = self.init;
        }
        if let Some(period) = self.stop_grace_period {
            container.stop_grace_period = period.try_into().ok();
        }
    }

    fn apply_resources(&self, task: &mut wire::TaskSpec) {
        let amount = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        let resources = task.resources.get_or_insert_default();
        let limits = resources.limits.get_or_insert_default();
        set(&mut limits.nano_cpus, self.limit_cpu.map(amount).as_ref());
        set(&mut limits.memory_bytes, self.limit_memory.map(amount).as_ref());
        let reservations = resources.reservations.get_or_insert_default();
        set(&mut reservations.nano_cpus, self.reserve_cpu.map(amount).as_ref());
        set(&mut reservations.memory_bytes, self.reserve_memory.map(amount).as_ref());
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

    fn apply_update(&self, spec: &mut wire::ServiceSpec) {
        let config = spec.update.get_or_insert_with(|| (&UpdateConfig::default()).into());
        set(&mut config.parallelism, self.update_parallelism.as_ref());
        set_duration(&mut config.delay, self.update_delay);
        set_duration(&mut config.monitor, self.update_monitor);
        set(&mut config.max_failure_ratio, self.update_max_failure_ratio.as_ref());
        if let Some(order) = self.update_order {
            let order = match order {
                UpdateOrder::StopFirst => model::UpdateOrder::StopFirst,
                UpdateOrder::StartFirst => model::UpdateOrder::StartFirst,
            };
            config.order = wire::update_config::UpdateOrder::from(order).into();
        }
        if let Some(action) = self.update_failure_action {
            let action = match action {
                FailureAction::Pause => model::FailureAction::Pause,
                FailureAction::Continue => model::FailureAction::Continue,
            };
            config.failure_action = wire::update_config::FailureAction::from(action).into();
        }
    }

    fn apply_logging(&self, task: &mut wire::TaskSpec) {
        if let Some(name) = &self.log_driver {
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

/// The container spec of a task, which is created if there is none.
pub fn container(task: &mut wire::TaskSpec) -> &mut wire::ContainerSpec {
    let runtime = task.runtime.get_or_insert_with(|| wire::task_spec::Runtime::Container(Default::default()));
    let wire::task_spec::Runtime::Container(container) = runtime;
    container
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
