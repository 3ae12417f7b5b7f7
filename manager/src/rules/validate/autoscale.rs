//! Checks the settings of a service that scales itself.

use std::time::Duration;

use proto::model::{NetworkMode, ScaleMetric, ScaleTarget, ServiceSpec};
use proto::units;

use super::limits::MAX_REPLICAS;
use crate::error::Error;

/// The managers keep each sample for 15 minutes.
const MAX_DOWN_DELAY: Duration = Duration::from_secs(10 * 60);

pub(super) fn check(spec: &ServiceSpec) -> Result<(), Error> {
    let Some(autoscale) = &spec.autoscale else { return Ok(()) };
    let range = autoscale.replicas;
    let wrong_range = |remedy: String| Err(Error::invalid("spec.autoscale.max_replicas", range, remedy));
    if spec.mode.replicas().is_none() {
        return wrong_range(format!(
            "only a replicated service scales itself, and this one is {}",
            spec.mode.name()
        ));
    }
    if range.min == 0 {
        return wrong_range("the minimum must be 1 or more, since the load is measured in the tasks".into());
    }
    if range.min > range.max || range.max > MAX_REPLICAS {
        return wrong_range(format!("the maximum must be between the minimum and {MAX_REPLICAS}"));
    }
    if range.max > 1 && spec.task.networks.iter().any(|config| !config.addresses.is_empty()) {
        return wrong_range("a service with a fixed address has only one replica".into());
    }
    if autoscale.targets.is_empty() {
        return Err(Error::Refused {
            field: "spec.autoscale.targets".into(),
            reason: "a range of replicas needs a target, such as cpu=70%".into(),
        });
    }
    for (i, target) in autoscale.targets.iter().enumerate() {
        let is_repeated =
            autoscale.targets[..i].iter().any(|other| other.metric.name() == target.metric.name());
        if let Some(remedy) =
            is_repeated.then_some("give each metric once").or_else(|| obstacle(*target, spec))
        {
            return Err(Error::invalid("spec.autoscale.targets", target, remedy));
        }
    }
    if autoscale.down_delay > MAX_DOWN_DELAY {
        let remedy = format!("at most {} is allowed", units::duration(MAX_DOWN_DELAY));
        return Err(Error::invalid(
            "spec.autoscale.down_delay",
            units::duration(autoscale.down_delay),
            remedy,
        ));
    }
    Ok(())
}

fn obstacle(target: ScaleTarget, spec: &ServiceSpec) -> Option<&'static str> {
    let task = &spec.task;
    let (reserved, limit) = (task.reservations, task.limits);
    let share = |reserved: u64, limit: u64| {
        (if reserved > 0 { reserved } else { limit } as f64 * target.value as f64 / 100.0, limit)
    };
    let (wanted, limit) = match target.metric {
        _ if target.value == 0 => return Some("the target must be above 0"),
        ScaleMetric::Connections if task.network_mode == NetworkMode::Host => {
            return Some("connections cannot be counted on the host's network: scale on cpu or memory");
        }
        ScaleMetric::Requests if spec.routes.iter().all(|route| route.redirect.is_some()) => {
            return Some("only a route to the tasks counts requests: add one, or scale on connections");
        }
        ScaleMetric::Connections | ScaleMetric::Requests => return None,
        ScaleMetric::MemoryPercent if reserved.memory_bytes == 0 && limit.memory_bytes == 0 => {
            return Some(
                "a percentage needs a memory reservation or limit: set one, or give a size such as memory=512m",
            );
        }
        ScaleMetric::MemoryPercent => share(reserved.memory_bytes, limit.memory_bytes),
        ScaleMetric::MemoryBytes => (target.value as f64, limit.memory_bytes),
        ScaleMetric::CpuPercent => share(reserved.nano_cpus, limit.nano_cpus),
    };
    // The service grows only when the load is a tenth above the target.
    (limit > 0 && wanted > limit as f64 * 0.905)
        .then_some("the task's limit would keep it from growing: stay at or below 90% of the limit")
}
