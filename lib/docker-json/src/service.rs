//! The JSON of a service, as `service inspect` prints it.

use proto::model::{
    EndpointMode, FailureAction, GenericResource, JobState, JobStatus, Mode, PortConfig, RestartCondition,
    Service, ServiceSpec, TaskSpec, UpdateConfig, UpdateOrder, UpdateState,
};
use serde_json::{Value, json};

use super::{
    annotated, container, driver, filled, generic_resource, labels, members, nanos, object, port,
    with_settings, without_empty,
};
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
    if let Some(status) = &service.job_status {
        json.insert("JobStatus".into(), job_status(status));
    }
    if let Some(status) = &service.rebalance_status {
        let (started, completed) = (timestamp(status.started_at), status.completed_at.map(timestamp));
        let status = json!({ "StartedAt": started, "CompletedAt": completed, "Err": status.error });
        // Docker has no such field.
        json.insert("RebalanceStatus".into(), without_empty(status));
    }
    json.into()
}

/// Docker has neither the state nor the message.
fn job_status(status: &JobStatus) -> Value {
    let mut json = filled([
        ("LastExecution", status.started_at.map(timestamp).into()),
        ("State", job_state(status.state).into()),
        ("Message", status.message.as_str().into()),
    ]);
    json["JobIteration"] = json!({ "Index": status.iteration });
    json
}

pub const fn job_state(state: JobState) -> &'static str {
    match state {
        JobState::Waiting => "waiting",
        JobState::Running => "running",
        JobState::Complete => "complete",
        JobState::Failed => "failed",
    }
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
    with_settings(annotated(&spec.annotations, json), labels::of_service(spec))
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
    let networks = networks.chain(spec.network_mode.network().map(|name| json!({ "Target": name })));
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
        ("Resources", resources(spec)),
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

fn resources(spec: &TaskSpec) -> Value {
    let limits = filled([
        ("NanoCPUs", spec.limits.nano_cpus.into()),
        ("MemoryBytes", spec.limits.memory_bytes.into()),
        ("Pids", spec.container.pids_limit.into()),
    ]);
    let generic = spec.generic_resources.iter();
    let generic =
        generic.map(|(kind, count)| GenericResource::Discrete { kind: kind.clone(), count: *count });
    let reservations = filled([
        ("NanoCPUs", spec.reservations.nano_cpus.into()),
        ("MemoryBytes", spec.reservations.memory_bytes.into()),
        ("GenericResources", generic.map(|resource| generic_resource(&resource)).collect()),
    ]);
    let mut resources = members([("Limits", limits), ("Reservations", reservations)]);
    // For these, 0 differs from the default.
    resources.extend(spec.swap_bytes.map(|bytes| ("SwapBytes".into(), bytes.into())));
    resources.extend(spec.swappiness.map(|percent| ("MemorySwappiness".into(), percent.into())));
    resources.into()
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
