//! Decides how many replicas a service needs for its recent load. The autoscaler applies the decision, and
//! the summaries show it.
//!
//! Pure: it has no clock and no memory. It grows for the *lowest* of the last few samples, and shrinks for the *highest* of a
//! longer time, so neither a spike nor a dip changes anything. Only samples after the service's last change count.
//!
//! Invariant: it makes no change on incomplete samples or during an update, and none that the same load would reverse.

#[cfg(test)]
mod tests;

use std::fmt;
use std::time::{Duration, SystemTime};

use proto::model::{Autoscale, ScaleMetric, ScaleTarget, Scaling, Service, TaskSpec};
use proto::units;
use raft_store::Tables;

use super::stats::{self, Sample, Stats, Subject, is_fresh};
use crate::rules::tasks::count;
use crate::rules::tasks::update_state::is_updating;

/// The load may exceed the target by this factor before the service grows.
const TOLERANCE: f32 = 1.1;
/// A short spike can fall into two samples.
const MIN_SAMPLES: usize = 3;
/// One step at most doubles a service, but may always add this many replicas.
const MIN_STEP: u64 = 4;
const NANOS: f32 = 1e9;

struct Situation<'a> {
    settings: &'a Autoscale,
    task: &'a TaskSpec,
    replicas: u64,
    running: u64,
    is_updating: bool,
    changed_at: SystemTime,
    /// The oldest first.
    samples: &'a [Sample],
    interval: Duration,
    now: SystemTime,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    Scale(Scaling),
    Keep { replicas: u64, reason: String },
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scale(Scaling { to, reason, .. }) => write!(f, "scales to {to}: {reason}"),
            Self::Keep { replicas, reason } => write!(f, "stays at {replicas}: {reason}"),
        }
    }
}

/// The number of replicas with which one sample would just meet its most demanding target.
#[derive(Clone, Copy)]
struct Demand {
    replicas: f32,
    target: ScaleTarget,
    tasks: u32,
}

/// Returns `None` for a service that is stopped, or has a fixed number of replicas.
pub(crate) fn decide(stats: &Stats, view: &Tables, service: &Service, now: SystemTime) -> Option<Decision> {
    if service.is_stopped() {
        return None;
    }

    let settings = service.spec.autoscale.as_deref()?;
    Some(plan(&Situation {
        settings,
        task: &service.spec.task,
        replicas: service.spec.mode.replicas()?,
        running: count::running_tasks(view, service),
        is_updating: is_updating(view, service),
        changed_at: service.meta.updated_at,
        samples: &stats.recent(&Subject::Service(service.id.clone())),
        interval: stats::interval(view),
        now,
    }))
}

fn plan(situation: &Situation<'_>) -> Decision {
    let &Situation { settings, replicas, running, now, .. } = situation;
    let keep = |reason: String| Decision::Keep { replicas, reason };
    let scale = |to, reason| Decision::Scale(Scaling { at: now, from: replicas, to, reason });
    if situation.is_updating {
        return keep("an update is in progress or paused".into());
    }
    let samples = situation.usable_samples();
    let demands = Vec::from_iter(samples.iter().filter_map(|sample| situation.demand(sample)));
    let Some(latest) = demands.first_chunk::<MIN_SAMPLES>() else {
        let counts_requests = settings.targets.iter().any(|target| target.metric == ScaleMetric::Requests);
        let sources = if counts_requests { "tasks and entry nodes" } else { "tasks" };
        return keep(format!("it waits for recent measurements of all {sources}"));
    };
    let (current, range) = (latest[0], settings.replicas);

    let lowest = latest.iter().fold(current, |a, b| if b.replicas < a.replicas { *b } else { a });
    if lowest.replicas > replicas as f32 * TOLERANCE {
        let to = range.nearest(lowest.rounded().min(replicas + replicas.max(MIN_STEP)));
        return if to <= replicas {
            keep(format!("{current}, but {replicas} is the maximum"))
        } else if running < replicas {
            keep(format!("{current}, but only {running} of the replicas run"))
        } else {
            scale(to, lowest.to_string())
        };
    }
    if range.nearest(current.rounded()) >= replicas {
        return keep(current.to_string());
    }

    let delay = units::duration(settings.down_delay);
    let window = samples.iter().position(|sample| sample.time() + settings.down_delay <= now);
    let peak = window
        .map(|oldest| demands[..MIN_SAMPLES.max(oldest + 1)].iter().copied().fold(current, Demand::max));
    match peak.filter(|peak| range.nearest(peak.rounded()) < replicas) {
        Some(peak) => scale(range.nearest(peak.rounded()), format!("{peak}, and no higher for {delay}")),
        None => keep(format!("{current}; it scales down when that has lasted for {delay}")),
    }
}

impl Situation<'_> {
    /// The newest first, back to the last change, gap or incomplete sample.
    fn usable_samples(&self) -> Vec<&Sample> {
        let mut later = self.now;
        let is_usable = |sample: &&Sample| {
            let follows =
                is_fresh(sample.time(), std::mem::replace(&mut later, sample.time()), self.interval);
            follows && sample.is_complete && sample.time() > self.changed_at
        };
        self.samples.iter().rev().take_while(is_usable).collect()
    }

    fn demand(&self, Sample { usage, tasks, .. }: &Sample) -> Option<Demand> {
        let (reserved, limit) = (self.task.reservations, self.task.limits);
        let first_set =
            |amounts: [u64; 2]| amounts.into_iter().find(|amount| *amount > 0).map(|amount| amount as f32);
        let cpus = first_set([reserved.nano_cpus, limit.nano_cpus]).unwrap_or(NANOS) / NANOS;
        let demands = self.settings.targets.iter().filter_map(|&target| {
            let total = match target.metric {
                ScaleMetric::CpuPercent => 100.0 * usage.cpus / cpus,
                ScaleMetric::MemoryPercent => {
                    100.0 * usage.memory_bytes / first_set([reserved.memory_bytes, limit.memory_bytes])?
                }
                ScaleMetric::MemoryBytes => usage.memory_bytes,
                ScaleMetric::Connections => usage.connections,
                ScaleMetric::Requests => usage.requests,
            };
            Some(Demand { replicas: total / target.value as f32, target, tasks: *tasks })
        });
        demands.reduce(Demand::max)
    }
}

impl Demand {
    fn max(self, other: Self) -> Self {
        if other.replicas > self.replicas { other } else { self }
    }

    fn rounded(self) -> u64 {
        self.replicas.ceil() as u64
    }
}

impl fmt::Display for Demand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ScaleTarget { metric, value } = self.target;
        let [average, target] = [self.replicas * value as f32 / self.tasks.max(1) as f32, value as f32].map(
            |amount| match metric {
                ScaleMetric::CpuPercent | ScaleMetric::MemoryPercent => format!("{amount:.0}%"),
                ScaleMetric::MemoryBytes => units::rounded_bytes(amount),
                ScaleMetric::Connections | ScaleMetric::Requests => format!("{}/s", units::rounded(amount)),
            },
        );
        write!(f, "{} at {average} per task (target {target})", metric.name())
    }
}
