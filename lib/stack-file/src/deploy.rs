//! Writes the keys under `deploy`.

use proto::model::{
    EndpointMode, Mode, Placement, Preference, Resources, RestartPolicy, ServiceSpec, TaskSpec, UpdateConfig,
};
use proto::units;
use serde_json::{Value, json};

use crate::values::{bytes, filled, if_set, merged, own_labels, word};

/// Includes the defaults.
pub fn write(spec: &ServiceSpec) -> Value {
    let count = match spec.mode {
        Mode::Replicated { replicas } => json!({ "replicas": spec.autoscale.is_none().then_some(replicas) }),
        Mode::ReplicatedJob { max_concurrent, completions } => {
            json!({ "replicas": completions, "x-max-concurrent": if_set(&max_concurrent) })
        }
        Mode::Global | Mode::GlobalJob => Value::Null,
    };
    let rest = json!({
        "labels": own_labels(&spec.annotations.labels),
        "mode": spec.mode.name(),
        "endpoint_mode": if spec.endpoint == EndpointMode::Vip { "vip" } else { "dnsrr" },
        "update_config": (!spec.mode.is_job()).then(|| update_config(&spec.update)),
        "rollback_config": spec.rollback.as_deref().map(update_config),
        "restart_policy": restart_policy(&spec.task.restart),
        "placement": placement(&spec.task.placement),
        "resources": resources(&spec.task),
    });
    merged([count, rest])
}

/// Leaves out what a project need not say.
pub fn remove_defaults(service: &mut Value, has_default_restart: bool) {
    let deploy = &mut service["deploy"];
    remove_equal(&mut deploy["update_config"], &update_config(&UpdateConfig::default()));
    remove_equal(deploy, &json!({ "mode": "replicated", "replicas": 1, "endpoint_mode": "vip" }));
    if has_default_restart {
        deploy["restart_policy"] = Value::Null;
    }
    *deploy = filled(deploy.take());
}

fn remove_equal(mapping: &mut Value, defaults: &Value) {
    if let Value::Object(members) = mapping {
        members.retain(|key, member| *member != defaults[key]);
    }
}

fn update_config(config: &UpdateConfig) -> Value {
    let UpdateConfig { parallelism, delay, failure_action, monitor, max_failure_ratio, order } = config;
    filled(json!({
        "parallelism": parallelism,
        "delay": units::duration(*delay),
        "failure_action": word(failure_action),
        "monitor": units::duration(*monitor),
        "max_failure_ratio": if_set(max_failure_ratio).map(|ratio| ratio.to_string()),
        "order": word(order),
    }))
}

fn restart_policy(RestartPolicy { condition, delay, max_attempts, window }: &RestartPolicy) -> Value {
    filled(json!({
        "condition": word(condition),
        "delay": units::duration(*delay),
        "max_attempts": if_set(max_attempts),
        "window": if_set(window).map(units::duration),
    }))
}

fn placement(Placement { constraints, preferences, max_replicas, platforms: _ }: &Placement) -> Value {
    let spreads = preferences.iter().map(|Preference::Spread(label)| json!({ "spread": label }));
    filled(json!({
        "constraints": constraints,
        "preferences": Value::from_iter(spreads),
        "max_replicas_per_node": if_set(max_replicas),
    }))
}

fn resources(task: &TaskSpec) -> Value {
    let amounts = |Resources { nano_cpus, memory_bytes }: &Resources| {
        let cpus = if_set(nano_cpus).map(|nano_cpus| nano_cpus as f64 / 1e9);
        json!({ "cpus": cpus, "memory": if_set(memory_bytes).map(bytes) })
    };
    let generic = task
        .generic_resources
        .iter()
        .map(|(kind, value)| json!({ "discrete_resource_spec": { "kind": kind, "value": value } }));

    let limits = merged([amounts(&task.limits), json!({ "pids": if_set(&task.container.pids_limit) })]);
    let reservations =
        merged([amounts(&task.reservations), json!({ "generic_resources": Value::from_iter(generic) })]);
    filled(json!({ "limits": limits, "reservations": reservations }))
}
