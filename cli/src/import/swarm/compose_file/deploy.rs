//! Takes the settings that a Compose file has under `deploy` out of a spec.

use std::mem::take;

use serde_json::{Value, json};

use super::values::take_duration;
use crate::import::api::service::{Mode, ServiceSpec, UpdateConfig};
use crate::import::api::task::{Placement, Resources, RestartPolicy};

pub fn take_settings(spec: &mut ServiceSpec) -> Value {
    let resources = spec.task.resources.get_or_insert_default();

    json!({
        "labels": take(&mut spec.labels),
        "mode": mode_name(&spec.mode),
        "replicas": take_replicas(&mut spec.mode),
        "endpoint_mode": spec.endpoint.get_or_insert_default().mode.take(),
        "update_config": spec.update_config.as_mut().map(take_update_config),
        "rollback_config": spec.rollback_config.as_mut().map(take_update_config),
        "restart_policy": take_restart_policy(spec.task.restart_policy.get_or_insert_default()),
        "placement": spec.task.placement.as_mut().map(take_placement),
        "resources": {
            "limits": resources.limits.as_mut().map(take_resources),
            "reservations": resources.reservations.as_mut().map(take_resources),
        },
    })
}

/// Returns `None` for a replicated service, which is the default.
fn mode_name(mode: &Mode) -> Option<&'static str> {
    match mode {
        Mode { global: Some(_), .. } => Some("global"),
        Mode { replicated_job: Some(_), .. } => Some("replicated-job"),
        Mode { global_job: Some(_), .. } => Some("global-job"),
        _ => None,
    }
}

fn take_replicas(mode: &mut Mode) -> Option<u64> {
    match mode {
        Mode { replicated: Some(service), .. } => service.replicas.take(),
        Mode { replicated_job: Some(job), .. } => job.total_completions.take(),
        _ => None,
    }
}

fn take_update_config(config: &mut UpdateConfig) -> Value {
    json!({
        "parallelism": config.parallelism.take(),
        "delay": take_duration(&mut config.delay),
        "failure_action": config.failure_action.take(),
        "monitor": take_duration(&mut config.monitor),
        "max_failure_ratio": config.max_failure_ratio.take(),
        "order": config.order.take(),
    })
}

/// The condition is always written, since Docker's swarm and Compose have different defaults.
fn take_restart_policy(policy: &mut RestartPolicy) -> Value {
    json!({
        "condition": policy.condition.take().unwrap_or_else(|| "any".into()),
        "delay": take_duration(&mut policy.delay),
        "max_attempts": policy.max_attempts.take(),
        "window": take_duration(&mut policy.window),
    })
}

fn take_placement(placement: &mut Placement) -> Value {
    let spreads = placement.preferences.iter_mut().filter_map(|preference| preference.spread.as_mut());
    let preferences: Value = spreads.map(|spread| json!({ "spread": spread.descriptor.take() })).collect();

    json!({
        "constraints": take(&mut placement.constraints),
        "preferences": preferences,
        "max_replicas_per_node": placement.max_replicas.take(),
    })
}

fn take_resources(resources: &mut Resources) -> Value {
    json!({
        "cpus": resources.nano_cpus.take().map(|nano_cpus| nano_cpus as f64 / 1e9),
        "memory": resources.memory_bytes.take(),
        "pids": resources.pids.take(),
    })
}
