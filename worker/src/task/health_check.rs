//! Runs the health check of one task at the times that `health` decides.
//!
//! A run without a result, because containerd is away or the container has just ended, does not count. It is repeated
//! after the usual pause. The future of a run may be dropped; the next run then ends the earlier one.

use std::time::Duration;

use engine::Containers;
use proto::model::Health;
use proto::with_causes;
use tokio::time::{Instant, sleep_until};

use super::health::HealthReports;

pub struct HealthChecker {
    reports: HealthReports,
    /// The time at which the container was started.
    started: Instant,
    next: Instant,
}

impl HealthChecker {
    /// `age` is that of the container. The first run comes after the share `delay` (0 to 1) of the usual pause, so that
    /// a node that adopts many tasks at once does not check all of them at once.
    pub fn new(reports: HealthReports, age: Duration, delay: f64) -> Self {
        let now = Instant::now();
        let next = now + reports.pause(age).mul_f64(delay.clamp(0.0, 1.0));
        Self { reports, started: now.checked_sub(age).unwrap_or(now), next }
    }

    pub fn health(&self) -> &Health {
        self.reports.health()
    }

    /// The last failure in one line; empty if there is none.
    pub fn problem(&self) -> String {
        self.reports.problem()
    }

    /// Returns when the state has changed. `report` gets results that should be reported before that.
    pub async fn run(&mut self, containers: &Containers, id: &str, report: impl Fn(&HealthReports)) {
        loop {
            sleep_until(self.next).await;
            let age = self.started.elapsed();
            let has_changed = match containers.probe(id, self.reports.check()).await {
                Ok(probe) => self.reports.record(probe, age),
                Err(error) => {
                    tracing::debug!(task = id, error = with_causes(&error), "cannot run the health check");
                    false
                }
            };
            containers.publish_health(id, self.reports.full_health());

            self.next = Instant::now() + self.reports.pause(self.started.elapsed());
            if has_changed {
                return self.reports.mark_reported(age);
            }
            if self.reports.should_report(age) {
                report(&self.reports);
            }
        }
    }
}
