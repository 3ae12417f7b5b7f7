//! The JSON of a service, as `service inspect` prints it.

use proto::model::{
    EndpointMode, FailureAction, Mode, PortConfig, Resources, RestartCondition, Service, ServiceSpec,
    TaskSpec, UpdateConfig, UpdateOrder, UpdateState,
};
use serde_json::{Value, json};

use super::{annotated, container, driver, nanos, object, port, without_empty};
use crate::timestamp;

pub fn inspect(service: &Service) -> Value {
    let mut members = object(service.id.as_str(), &service.meta);
    members.insert("Spec".into(), spec(&service.spec));
    if let Some(previous) = &service.previous_spec {
        members.insert("PreviousSpec".into(), spec(previous));
    }
    members.insert("Endpoint".into(), endpoint(service));
    if let Some(status) = &service.update_status {
        let time = |time: Option<std::time::SystemTime>| time.map(timestamp);
        let status = json!({
            "State": update_state(status.state),
            "StartedAt": time(status.started_at),
            "CompletedAt": time(status.completed_at),
            "Message": status.message,
        });
        members.insert("UpdateStatus".into(), without_empty(status));
    }
    Value::Object(members)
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
    with_ports(json!({ "Spec": spec, "VirtualIPs": vips.collect::<Vec<_>>() }), &service.endpoint.ports)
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
    };
    let mut members = json!({
        "TaskTemplate": task_template(&spec.task),
        "Mode": mode,
        "UpdateConfig": update_config(&spec.update),
        "EndpointSpec": with_ports(json!({ "Mode": endpoint_mode(spec.endpoint) }), &spec.ports),
    });
    if let Some(rollback) = &spec.rollback {
        members["RollbackConfig"] = update_config(rollback);
    }
    annotated(&spec.annotations, members)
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
    let limits = json!({
        "NanoCPUs": spec.limits.nano_cpus,
        "MemoryBytes": spec.limits.memory_bytes,
        "Pids": spec.container.pids_limit,
    });
    let mut template = json!({
        "ContainerSpec": container::inspect(&spec.container),
        "Resources": { "Limits": without_empty(limits), "Reservations": reservations(spec.reservations) },
        "RestartPolicy": {
            "Condition": match spec.restart.condition {
                RestartCondition::None => "none",
                RestartCondition::OnFailure => "on-failure",
                RestartCondition::Any => "any",
            },
            "Delay": nanos(spec.restart.delay),
            "MaxAttempts": spec.restart.max_attempts,
            "Window": nanos(spec.restart.window),
        },
        "Placement": placement(spec),
        "Networks": networks.collect::<Vec<_>>(),
        "ForceUpdate": spec.force_update,
        "Runtime": "container",
    });
    if let Some(log) = &spec.log_driver {
        template["LogDriver"] = driver(&log.name, &log.options);
    }
    template
}

fn reservations(resources: Resources) -> Value {
    without_empty(json!({ "NanoCPUs": resources.nano_cpus, "MemoryBytes": resources.memory_bytes }))
}

fn placement(spec: &TaskSpec) -> Value {
    let preferences = spec.placement.preferences.iter().map(|preference| {
        let proto::model::Preference::Spread(descriptor) = preference;
        json!({ "Spread": { "SpreadDescriptor": descriptor } })
    });
    let platforms = spec.placement.platforms.iter();
    let platforms =
        platforms.map(|platform| json!({ "Architecture": platform.architecture, "OS": platform.os }));
    without_empty(json!({
        "Constraints": spec.placement.constraints,
        "Preferences": preferences.collect::<Vec<_>>(),
        "Platforms": platforms.collect::<Vec<_>>(),
        "MaxReplicas": spec.placement.max_replicas,
    }))
}
