//! The JSON of a service, as `service inspect` prints it.

use proto::model::{
    AttachmentConfig, EndpointMode, FailureAction, GenericResource, JobState, Mode, Placement, PortConfig,
    Preference, RestartCondition, RestartPolicy, Service, ServiceSpec, TaskSpec, UpdateConfig, UpdateOrder,
    UpdateState,
};
use settings::labels::OF_SERVICE;

use crate::answer::common::{Empty, Version};
use crate::answer::service as json;
use crate::units::{nanos, timestamp};
use crate::{container, labels, parts, port};

pub fn inspect(service: &Service) -> json::Service {
    json::Service {
        id: service.id.to_string(),
        meta: parts::meta(&service.meta),
        spec: spec(&service.spec),
        previous_spec: service.previous_spec.as_deref().map(spec),
        endpoint: endpoint(service),
        update_status: service.update_status.as_deref().map(|status| json::UpdateStatus {
            state: update_state(status.state).into(),
            started_at: status.started_at.map(timestamp),
            completed_at: status.completed_at.map(timestamp),
            message: status.message.clone(),
        }),
        job_status: service.job_status.as_deref().map(|status| json::JobStatus {
            job_iteration: Version { index: status.iteration },
            last_execution: status.started_at.map(timestamp),
            state: job_state(status.state).into(),
            message: status.message.clone(),
        }),
        service_status: None,
        rebalance_status: service.rebalance_status.as_ref().map(|status| json::RebalanceStatus {
            started_at: timestamp(status.started_at),
            completed_at: status.completed_at.map(timestamp),
            error: status.error.clone(),
        }),
    }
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

pub(crate) const fn endpoint_mode(mode: EndpointMode) -> &'static str {
    match mode {
        EndpointMode::Vip => "vip",
        EndpointMode::DnsRoundRobin => "dnsrr",
    }
}

fn endpoint(service: &Service) -> json::Endpoint {
    let vips = service.endpoint.virtual_ips.iter();
    json::Endpoint {
        spec: endpoint_spec(service.endpoint.mode, &service.spec.ports),
        ports: port::inspect(&service.endpoint.ports),
        virtual_ips: vips
            .map(|vip| json::VirtualIp { network_id: vip.network.to_string(), addr: vip.addr.to_string() })
            .collect(),
    }
}

fn endpoint_spec(mode: EndpointMode, ports: &[PortConfig]) -> json::EndpointSpec {
    json::EndpointSpec { mode: endpoint_mode(mode).into(), ports: port::inspect(ports) }
}

pub fn spec(spec: &ServiceSpec) -> json::ServiceSpec {
    // `labels` shows the settings that Docker lacks.
    let ServiceSpec { annotations, task, mode, update, rollback, endpoint, ports, .. } = spec;
    json::ServiceSpec {
        annotations: parts::annotations_with(annotations, &OF_SERVICE, labels::of_service(spec)),
        task_template: task_template(task),
        mode: self::mode(*mode),
        update_config: update_config(update),
        rollback_config: rollback.as_deref().map(update_config),
        endpoint_spec: endpoint_spec(*endpoint, ports),
    }
}

fn mode(mode: Mode) -> json::Mode {
    let mut json = json::Mode::default();
    match mode {
        Mode::Replicated { replicas } => json.replicated = Some(json::Replicated { replicas }),
        Mode::Global => json.global = Some(Empty {}),
        Mode::ReplicatedJob { max_concurrent, completions } => {
            let max_concurrent = if max_concurrent == 0 { completions } else { max_concurrent };
            json.replicated_job =
                Some(json::ReplicatedJob { max_concurrent, total_completions: completions });
        }
        Mode::GlobalJob => json.global_job = Some(Empty {}),
    }
    json
}

fn update_config(config: &UpdateConfig) -> json::UpdateConfig {
    let UpdateConfig { parallelism, delay, failure_action, monitor, max_failure_ratio, order } = *config;
    let failure_action = match failure_action {
        FailureAction::Pause => "pause",
        FailureAction::Continue => "continue",
        FailureAction::Rollback => "rollback",
    };
    let order = match order {
        UpdateOrder::StopFirst => "stop-first",
        UpdateOrder::StartFirst => "start-first",
    };
    json::UpdateConfig {
        parallelism,
        delay: nanos(delay),
        failure_action: failure_action.into(),
        monitor: nanos(monitor),
        // Widening 0.1 to 64 bits would show it as 0.10000000149.
        max_failure_ratio: max_failure_ratio.to_string().parse().unwrap_or_default(),
        order: order.into(),
    }
}

/// The spec from which the tasks of a service are created.
pub fn task_template(spec: &TaskSpec) -> json::TaskSpec {
    #[rustfmt::skip]
    let TaskSpec {
        container, limits, reservations, generic_resources, swap_bytes, swappiness, restart, placement, network_mode,
        networks, log_driver, force_update,
        // Docker has no such setting, so an update keeps it.
        network_owner: _, egress: _, allow_metadata: _,
    } = spec;
    let generic = generic_resources
        .iter()
        .map(|(kind, count)| GenericResource::Discrete { kind: kind.clone(), count: *count });
    let built_in = network_mode
        .network()
        .map(|name| json::NetworkAttachment { target: name.into(), ..Default::default() });
    json::TaskSpec {
        container_spec: container::inspect(container),
        resources: json::ResourceRequirements {
            limits: Some(json::Resources {
                nano_cpus: limits.nano_cpus,
                memory_bytes: limits.memory_bytes,
                pids: container.pids_limit,
                generic_resources: Vec::new(),
            }),
            reservations: Some(json::Resources {
                nano_cpus: reservations.nano_cpus,
                memory_bytes: reservations.memory_bytes,
                pids: 0,
                generic_resources: generic.map(|resource| parts::generic_resource(&resource)).collect(),
            }),
            swap_bytes: *swap_bytes,
            memory_swappiness: *swappiness,
        },
        restart_policy: restart_policy(restart),
        placement: self::placement(placement),
        networks: networks.iter().map(attachment).chain(built_in).collect(),
        log_driver: log_driver.as_ref().map(parts::driver),
        force_update: *force_update,
        runtime: "container".into(),
    }
}

fn attachment(config: &AttachmentConfig) -> json::NetworkAttachment {
    let AttachmentConfig { network, aliases, addresses, options } = config.clone();
    json::NetworkAttachment { target: network.into(), aliases, driver_opts: options, addresses }
}

fn restart_policy(policy: &RestartPolicy) -> json::RestartPolicy {
    let RestartPolicy { condition, delay, max_attempts, window } = *policy;
    let condition = match condition {
        RestartCondition::None => "none",
        RestartCondition::OnFailure => "on-failure",
        RestartCondition::Any => "any",
    };
    json::RestartPolicy {
        condition: condition.into(),
        delay: nanos(delay),
        max_attempts,
        window: nanos(window),
    }
}

fn placement(Placement { constraints, preferences, platforms, max_replicas }: &Placement) -> json::Placement {
    let preference = |Preference::Spread(over): &Preference| json::Preference {
        spread: json::Spread { spread_descriptor: over.clone() },
    };
    json::Placement {
        constraints: constraints.clone(),
        preferences: preferences.iter().map(preference).collect(),
        platforms: platforms.iter().map(parts::platform).collect(),
        max_replicas: *max_replicas,
    }
}
