//! Runs the health check of a user's container. Unlike a task, an unhealthy container goes on, and may recover.

use std::convert::Infallible;
use std::future::pending;
use std::time::SystemTime;

use proto::with_causes;
use serde::{Deserialize, Serialize};

use super::registry::Entry;
use super::{Status, UserContainers};
use crate::health::HealthCheck;
use crate::runtime::Runtime;

/// The number of results that are kept, as in Docker.
const MAX_PROBES: usize = 5;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    pub status: HealthStatus,
    pub failing_streak: u32,
    pub probes: Vec<Probe>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthStatus {
    #[default]
    Starting,
    Healthy,
    Unhealthy,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    pub start: SystemTime,
    pub end: SystemTime,
    /// `None` if the check has timed out or could not be started.
    pub exit_code: Option<u32>,
    pub output: String,
}

impl HealthStatus {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        }
    }
}

impl Health {
    /// Failures in the start period do not count until there has been a success.
    fn record(&mut self, probe: Probe, retries: u32, is_in_start_period: bool) {
        if probe.exit_code == Some(0) {
            (self.status, self.failing_streak) = (HealthStatus::Healthy, 0);
        } else if !is_in_start_period {
            self.failing_streak = self.failing_streak.saturating_add(1);
            if self.failing_streak >= retries {
                self.status = HealthStatus::Unhealthy;
            }
        }
        self.probes.push(probe);
        self.probes.drain(..self.probes.len().saturating_sub(MAX_PROBES));
    }
}

impl UserContainers {
    /// Checks a running container, if it has a health check, until the future is dropped.
    pub(super) async fn check_health(&self, entry: &Entry) -> Infallible {
        if entry.get().state.health.is_none() {
            return pending().await;
        }
        match self.parts.runtime.health_check(&entry.id).await {
            Ok(Some(check)) => loop {
                self.probe(entry, &check).await;
            },
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(
                    container = entry.id,
                    error = with_causes(&error),
                    "cannot read a health check"
                );
            }
        }
        pending().await
    }

    async fn probe(&self, entry: &Entry, check: &HealthCheck) {
        let state = entry.get().state;
        let mut health = state.health.unwrap_or_default();
        let before = health.status;
        let age = || state.started.and_then(|started| started.elapsed().ok()).unwrap_or_default();
        let is_starting = || before == HealthStatus::Starting && age() < check.start_period;
        tokio::time::sleep(if is_starting() { check.start_interval } else { check.interval }).await;
        let _ = entry.subscribe().wait_for(|container| container.state.status != Status::Paused).await;

        let (start, is_in_start_period) = (SystemTime::now(), is_starting());
        // An error is one of the runtime, and says nothing about the container.
        let Ok(probed) = self.parts.runtime.probe(&entry.id, check).await else { return };
        let probe =
            Probe { start, end: SystemTime::now(), exit_code: probed.exit_code, output: probed.output };
        health.record(probe, check.retries, is_in_start_period);
        entry.modify(|container| container.state.health = Some(health.clone()));
        if health.status != before {
            self.publish(entry, &format!("health_status: {}", health.status.as_str()), &[]);
            // The end of the container cancels this future, which must not interrupt a write.
            let save = |this: Self, entry: std::sync::Arc<Entry>| async move {
                let _turn = entry.turn().await?;
                this.commit(&entry, |_| {}).await
            };
            super::warn_if_failed(
                &entry.id,
                "save a container's health",
                self.operate(&entry.id, save).await,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::HealthStatus::*;
    use super::*;

    #[test]
    fn failures_count_after_the_start_period_and_a_success_ends_them() {
        let mut health = Health::default();
        let runs = [(1, true), (1, true), (1, false), (1, false), (0, false), (1, false)];
        let statuses = runs.map(|(code, is_in_start_period)| {
            let (start, end) = (SystemTime::UNIX_EPOCH, SystemTime::UNIX_EPOCH);
            let probe = Probe { start, end, exit_code: Some(code), output: String::new() };
            health.record(probe, 2, is_in_start_period);
            health.status
        });
        assert_eq!(statuses, [Starting, Starting, Starting, Unhealthy, Healthy, Healthy]);
        assert_eq!((health.failing_streak, health.probes.len()), (1, MAX_PROBES));
    }
}
