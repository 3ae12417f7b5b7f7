//! Translates the keys under `deploy`, and those of a service that mean the same, such as `restart` and `mem_limit`.

use compose::Node;
use proto::decisions::Decision;
use proto::model::{
    Driver, EndpointMode, FailureAction, Mode, Platform, Preference, Resources, RestartCondition,
    RestartPolicy, TaskSpec, UpdateConfig, UpdateOrder,
};

use super::{Context, Result, Service, amount, choice, parse};

pub(super) const RESTARTED_AFTER_FAILURES: Decision<'_> = Decision {
    one: "runs again after each failure, since it has no \"restart\"",
    many: "run again after each failure, since they have no \"restart\"",
    alternative: "\"restart: no\" runs a script only once",
};

/// Compose also accepts the values of `restart` here.
const CONDITIONS: [(&str, RestartCondition); 6] = [
    ("none", RestartCondition::None),
    ("on-failure", RestartCondition::OnFailure),
    ("any", RestartCondition::Any),
    ("no", RestartCondition::None),
    ("always", RestartCondition::Any),
    ("unless-stopped", RestartCondition::Any),
];
const FAILURE_ACTIONS: [(&str, FailureAction); 3] = [
    ("pause", FailureAction::Pause),
    ("continue", FailureAction::Continue),
    ("rollback", FailureAction::Rollback),
];
const ORDERS: [(&str, UpdateOrder); 2] =
    [("stop-first", UpdateOrder::StopFirst), ("start-first", UpdateOrder::StartFirst)];

/// `waiter` is a service that waits for this one to complete.
pub(super) fn mode(context: &mut Context<'_>, service: &Service<'_>, waiter: Option<&str>) -> Result<Mode> {
    let deploy = service.node.get("deploy").unwrap_or(service.node);
    let replicas = amount(deploy, "replicas")?.or(amount(service.node, "scale")?).unwrap_or(1);
    let job = Mode::ReplicatedJob { max_concurrent: 0, completions: replicas };
    let modes = [Mode::Replicated { replicas }, Mode::Global, job, Mode::GlobalJob];
    let mode = choice(deploy, "mode", &modes.map(|mode| (mode.name(), mode)))?.unwrap_or(modes[0]);
    if let Some(replicas) = deploy.get("replicas").filter(|_| mode.is_global()) {
        return Err(replicas.says("a global service has one task on each node; leave this key out"));
    }
    let Some(waiter) = waiter.filter(|_| !mode.is_job()) else { return Ok(mode) };
    let decision = Decision {
        one: &format!(
            "becomes a job that runs once for each revision, since {waiter} waits for it to complete"
        ),
        many: "become jobs that run once for each revision, since other services wait for them to complete",
        alternative: "another condition in depends_on keeps it a service",
    };
    context.decisions.add(service.key, decision);
    Ok(if mode.is_global() { Mode::GlobalJob } else { job })
}

/// Returns `None` if the project sets none.
pub(super) fn restart_policy(service: &Node, mode: Mode) -> Result<Option<RestartPolicy>> {
    let default = RestartPolicy::default();
    let mut policy = match (service.at(&["deploy", "restart_policy"]), service.get("restart")) {
        (Some(policy), _) => RestartPolicy {
            condition: choice(policy, "condition", &CONDITIONS)?.unwrap_or(default.condition),
            delay: policy.duration_of("delay").unwrap_or(default.delay),
            max_attempts: amount(policy, "max_attempts")?.unwrap_or(default.max_attempts),
            window: policy.duration_of("window").unwrap_or(default.window),
        },
        (None, Some(restart)) => {
            let text = restart.text().unwrap_or_default().to_ascii_lowercase();
            let (condition, attempts) = match text.split_once(':').unwrap_or((&text, "0")) {
                ("", _) => return Ok(None),
                ("no" | "false", "0") => (RestartCondition::None, "0"),
                ("always" | "unless-stopped", "0") => (RestartCondition::Any, "0"),
                ("on-failure", attempts) => (RestartCondition::OnFailure, attempts),
                _ => {
                    return Err(restart
                        .says(format!("expected no, always, unless-stopped or on-failure, found {text:?}")));
                }
            };
            RestartPolicy {
                condition,
                max_attempts: parse(restart, attempts, "a number of restarts")?,
                ..default
            }
        }
        (None, None) => return Ok(None),
    };
    if mode.is_job() && policy.condition == RestartCondition::Any {
        policy.condition = RestartCondition::OnFailure;
    }
    Ok(Some(policy))
}

/// As in Compose, a program that has finished stays finished. But a service must come back when its node has failed.
pub(super) fn default_restart_policy(mode: Mode) -> RestartPolicy {
    let condition = if mode.is_job() { RestartCondition::None } else { RestartCondition::OnFailure };
    RestartPolicy { condition, ..RestartPolicy::default() }
}

/// Returns the settings for updates, and those for rollbacks.
pub(super) fn update_configs(
    context: &mut Context<'_>,
    service: &Node,
    mode: Mode,
) -> Result<(UpdateConfig, Option<UpdateConfig>)> {
    let mut config = |key| match service.at(&["deploy", key]) {
        Some(config) if mode.is_job() => {
            (context.warn)(config.says("it has no effect: a job has no rolling updates"));
            Ok(None)
        }
        config => config.map(update_config).transpose(),
    };
    Ok((config("update_config")?.unwrap_or_default(), config("rollback_config")?))
}

fn update_config(config: &Node) -> Result<UpdateConfig> {
    let default = UpdateConfig::default();
    Ok(UpdateConfig {
        parallelism: amount(config, "parallelism")?.unwrap_or(default.parallelism),
        delay: config.duration_of("delay").unwrap_or(default.delay),
        failure_action: choice(config, "failure_action", &FAILURE_ACTIONS)?.unwrap_or(default.failure_action),
        monitor: config.duration_of("monitor").unwrap_or(default.monitor),
        max_failure_ratio: config
            .decimal_of("max_failure_ratio")
            .map_or(default.max_failure_ratio, |it| it as f32),
        order: choice(config, "order", &ORDERS)?.unwrap_or(default.order),
    })
}

pub(super) fn endpoint_mode(service: &Node) -> Result<EndpointMode> {
    let modes = [("vip", EndpointMode::Vip), ("dnsrr", EndpointMode::DnsRoundRobin)];
    Ok(choice(service.get("deploy").unwrap_or(service), "endpoint_mode", &modes)?.unwrap_or_default())
}

/// Sets the task's resources, its placement and its log driver.
pub(super) fn limit(service: &Node, task: &mut TaskSpec) -> Result<()> {
    let [limits, reservations] =
        ["limits", "reservations"].map(|key| service.at(&["deploy", "resources", key]));
    let own = Resources {
        nano_cpus: nano_cpus(service)?.unwrap_or(0),
        memory_bytes: amount(service, "mem_limit")?.unwrap_or(0),
    };
    task.limits = resources(limits, own)?;
    let own = Resources { nano_cpus: 0, memory_bytes: amount(service, "mem_reservation")?.unwrap_or(0) };
    task.reservations = resources(reservations, own)?;
    for resource in reservations.into_iter().flat_map(|node| node.items("generic_resources")) {
        let Some(spec) = resource.get("discrete_resource_spec") else { continue };
        task.generic_resources
            .insert(spec.text_of("kind").unwrap_or_default().into(), amount(spec, "value")?.unwrap_or(0));
    }
    // Compose limits memory and swap together.
    task.swap_bytes = match service.get("memswap_limit").zip(service.integer_of("memswap_limit")) {
        None | Some((_, 0)) => None,
        // Without a memory limit, swap is unlimited anyway.
        Some((_, ..0)) => (task.limits.memory_bytes > 0).then_some(-1),
        Some((place, total)) => {
            let swap = total.checked_sub_unsigned(task.limits.memory_bytes).filter(|swap| *swap >= 0);
            Some(swap.ok_or_else(|| place.says("it includes the memory, so it must be at least mem_limit"))?)
        }
    };
    task.swappiness = amount(service, "mem_swappiness")?.map(|percent| percent.try_into().unwrap_or(u8::MAX));

    if let Some(placement) = service.at(&["deploy", "placement"]) {
        let spreads =
            placement.items("preferences").iter().filter_map(|preference| preference.text_of("spread"));
        task.placement.constraints = placement.texts_of("constraints");
        task.placement.preferences = spreads.map(|over| Preference::Spread(over.into())).collect();
        task.placement.max_replicas = amount(placement, "max_replicas_per_node")?.unwrap_or(0);
    }
    task.placement.platforms.extend(service.text_of("platform").map(platform));
    task.log_driver = service.get("logging").map(|logging| Driver {
        name: logging.text_of("driver").unwrap_or("json-file").into(),
        options: logging.pairs_of("options"),
    });
    Ok(())
}

fn resources(node: Option<&Node>, default: Resources) -> Result<Resources> {
    let Some(node) = node else { return Ok(default) };
    Ok(Resources {
        nano_cpus: nano_cpus(node)?.unwrap_or(default.nano_cpus),
        memory_bytes: amount(node, "memory")?.unwrap_or(default.memory_bytes),
    })
}

fn nano_cpus(node: &Node) -> Result<Option<u64>> {
    let Some((place, cpus)) = node.get("cpus").zip(node.decimal_of("cpus")) else { return Ok(None) };
    if cpus < 0.0 {
        Err(place.says(format!("{cpus} is negative")))
    } else {
        Ok(Some((cpus * 1e9).round() as u64))
    }
}

/// `[OS/]ARCHITECTURE[/VARIANT]`
fn platform(text: &str) -> Platform {
    let (os, rest) = text.split_once('/').unwrap_or(("linux", text));
    Platform { os: os.into(), architecture: rest.split('/').next().unwrap_or_default().into() }
}
