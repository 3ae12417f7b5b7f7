//! The JSON of a service, as `service inspect` prints it.

use proto::model::{
    EndpointMode, FailureAction, Mode, PortConfig, Resources, RestartCondition, Service, ServiceSpec,
    TaskSpec, UpdateConfig, UpdateOrder, UpdateState,
};
use serde_json::{Value, json};

use super::{annotated, container, driver, filled, members, nanos, object, port, without_empty};
use crate::timestamp;

pub fn inspect(service: &Service) -> Value {
    let mut json = object(service.id.as_str(), &service.meta);
    json.insert("Spec".into(), spec(&service.spec));
    if let Some(previous) = &service.previous_spec {
        json.insert("PreviousSpec".into(), spec(previous));
    }
    json.insert("Endpoint".into(), endpoint(service));
    if let Some(status) = &service.update_status {
        let time = |time: Option<std::time::SystemTime>| time.map(timestamp);
        let status = json!({
            "State": update_state(status.state),
            "StartedAt": time(status.started_at),
            "CompletedAt": time(status.completed_at),
            "Message": status.message,
        });
        json.insert("UpdateStatus".into(), without_empty(status));
    }
    json.into()
}

pub const fn update_state(state: UpdateState) -> &'static str {
    match state {
        UpdateState::Unknown => "unknown",
        UpdateState::Updating => "updating",
        UpdateState::Paused => "paused",
        UpdateState::Completed => "completed",
        UpdateState::RollbackStarted => "rollback_started",
        UpdateState::RollbackPaused => "rollback_paused",
        UpdateState::RollbackCompleted => "rollback_completed",
    }
}

fn endpoint(service: &Service) -> Value {
    let vips = service.endpoint.virtual_ips.iter();
    let vips = vips.map(|vip| json!({ "NetworkID": vip.network.as_str(), "Addr": vip.addr.to_string() }));
    let spec = with_ports(json!({ "Mode": endpoint_mode(service.endpoint.mode) }), &service.spec.ports);
    with_ports(members([("Spec", spec), ("VirtualIPs", vips.collect())]).into(), &service.endpoint.ports)
}

fn with_ports(mut object: Value, ports: &[PortConfig]) -> Value {
    if !ports.is_empty() {
        object["Ports"] = port::inspect(ports).into();
    }
    object
}

const fn endpoint_mode(mode: EndpointMode) -> &'static str {
    match mode {
        EndpointMode::Vip => "vip",
        EndpointMode::DnsRoundRobin => "dnsrr",
    }
}

pub fn spec(spec: &ServiceSpec) -> Value {
    let mode = match spec.mode {
        Mode::Replicated { replicas } => json!({ "Replicated": { "Replicas": replicas } }),
        Mode::Global => json!({ "Global": {} }),
        Mode::ReplicatedJob { max_concurrent, completions } => {
            let max_concurrent = if max_concurrent == 0 { completions } else { max_concurrent };
            json!({ "ReplicatedJob": { "MaxConcurrent": max_concurrent, "TotalCompletions": completions } })
        }
        Mode::GlobalJob => json!({ "GlobalJob": {} }),
    };
    let mut json = Value::from(members([
        ("TaskTemplate", task_template(&spec.task)),
        ("Mode", mode),
        ("UpdateConfig", update_config(&spec.update)),
        ("EndpointSpec", with_ports(json!({ "Mode": endpoint_mode(spec.endpoint) }), &spec.ports)),
    ]));
    if let Some(rollback) = &spec.rollback {
        json["RollbackConfig"] = update_config(rollback);
    }
    annotated(&spec.annotations, json)
}

fn update_config(config: &UpdateConfig) -> Value {
    json!({
        "Parallelism": config.parallelism,
        "Delay": nanos(config.delay),
        "FailureAction": match config.failure_action {
            FailureAction::Pause => "pause",
            FailureAction::Continue => "continue",
            FailureAction::Rollback => "rollback",
        },
        "Monitor": nanos(config.monitor),
        // Widening 0.1 to 64 bits would show it as 0.10000000149.
        "MaxFailureRatio": config.max_failure_ratio.to_string().parse::<f64>().unwrap_or_default(),
        "Order": match config.order {
            UpdateOrder::StopFirst => "stop-first",
            UpdateOrder::StartFirst => "start-first",
        },
    })
}

/// The spec from which the tasks of a service are created.
pub fn task_template(spec: &TaskSpec) -> Value {
    let networks = spec.networks.iter().map(|attachment| {
        without_empty(json!({
            "Target": attachment.network.as_str(),
            "Aliases": attachment.aliases,
            "DriverOpts": attachment.options,
            // Docker has no such field.
            "Addresses": attachment.addresses,
        }))
    });
    let limits = filled([
        ("NanoCPUs", spec.limits.nano_cpus.into()),
        ("MemoryBytes", spec.limits.memory_bytes.into()),
        ("Pids", spec.container.pids_limit.into()),
    ]);
    let restart = json!({
        "Condition": match spec.restart.condition {
            RestartCondition::None => "none",
            RestartCondition::OnFailure => "on-failure",
            RestartCondition::Any => "any",
        },
        "Delay": nanos(spec.restart.delay),
        "MaxAttempts": spec.restart.max_attempts,
        "Window": nanos(spec.restart.window),
    });
    let mut template = Value::from(members([
        ("ContainerSpec", container::inspect(&spec.container)),
        (
            "Resources",
            members([("Limits", limits), ("Reservations", reservations(spec.reservations))]).into(),
        ),
        ("RestartPolicy", restart),
        ("Placement", placement(spec)),
        ("Networks", networks.collect()),
        ("ForceUpdate", spec.force_update.into()),
        ("Runtime", "container".into()),
    ]));
    if let Some(log) = &spec.log_driver {
        template["LogDriver"] = driver(&log.name, &log.options);
    }
    template
}

fn reservations(resources: Resources) -> Value {
    filled([("NanoCPUs", resources.nano_cpus.into()), ("MemoryBytes", resources.memory_bytes.into())])
}

fn placement(spec: &TaskSpec) -> Value {
    let preferences = spec.placement.preferences.iter().map(|preference| {
        let proto::model::Preference::Spread(descriptor) = preference;
        json!({ "Spread": { "SpreadDescriptor": descriptor } })
    });
    let platforms = spec.placement.platforms.iter();
    let platforms =
        platforms.map(|platform| json!({ "Architecture": platform.architecture, "OS": platform.os }));
    filled([
        ("Constraints", json!(spec.placement.constraints)),
        ("Preferences", preferences.collect()),
        ("Platforms", platforms.collect()),
        ("MaxReplicas", json!(spec.placement.max_replicas)),
    ])
}
