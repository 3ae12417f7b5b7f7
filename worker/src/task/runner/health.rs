//! The parts of a runner that concern the health of its task: it finds out whether there is a health check, runs it,
//! and acts on the result.

use std::time::{Duration, SystemTime};

use backon::BackoffBuilder;
use proto::model::{HealthState, TaskState, TaskStatus};
use proto::with_causes;

use super::restart::ACKNOWLEDGE_TIMEOUT;
use super::{RETRY, Runner};
use crate::task::health::{HealthReports, StartRules};
use crate::task::health_check::HealthChecker;
use crate::task::step::{ContainerHealth, Failure};

impl Runner {
    /// If there is no container, the task counts as healthy; the runner notices the loss when it watches the container.
    pub(super) async fn read_health_check(&mut self) {
        let ContainerHealth::Unknown { was_running, started } = self.progress.health else { return };
        let mut pauses = RETRY.build();
        let check = loop {
            match self.context.containers.health_check(self.id().as_str()).await {
                Ok(check) => break check,
                Err(engine::Error::NoSuchContainer { .. }) => break None,
                Err(error) => {
                    tracing::warn!(task = %self.id(), error = with_causes(&error), "cannot read the health check");
                    backoff::sleep(&mut pauses).await;
                }
            }
        };
        let is_adopted = started != Some(self.since);
        let delay = if is_adopted { rand::random() } else { 1.0 };
        let age = started.and_then(|at| SystemTime::now().duration_since(at).ok()).unwrap_or_default();
        self.progress.health = match check.is_none() || was_running {
            true => ContainerHealth::Healthy,
            false => ContainerHealth::Starting,
        };

        let rules = StartRules::of(&self.assigned.task);
        let reports = check.map(|check| HealthReports::new(check, rules, was_running));
        if let Some(reports) = &reports {
            self.context.containers.publish_health(self.id().as_str(), reports.full_health());
        }
        self.checker = reports.map(|reports| HealthChecker::new(reports, age, delay));
    }

    /// Returns when the health has changed; never for a task without a health check.
    pub(super) async fn check_health(&self, checker: Option<&mut HealthChecker>) {
        let Some(checker) = checker else { return std::future::pending().await };
        let report = |reports: &HealthReports| {
            let mut status = self.status(self.progress.state);
            status.timestamp = self.since;
            if self.progress.state < TaskState::Running {
                status.err = reports.problem();
            }
            if let Some(container) = &mut status.container {
                container.health = Some(reports.health().clone());
            }
            self.context.statuses.report(self.id(), status);
        };
        checker.run(&self.context.containers, self.id().as_str(), report).await;
    }

    /// Takes over the result of the health check. An unhealthy task fails.
    pub(super) async fn update_health(&mut self) {
        let Some(checker) = &self.checker else { return };
        match checker.health().state {
            HealthState::Starting => {}
            HealthState::Healthy => self.progress.health = ContainerHealth::Healthy,
            HealthState::Unhealthy => {
                let problem = checker.problem();
                tracing::warn!(task = %self.id(), problem, "the task is unhealthy");
                if self.progress.health == ContainerHealth::Healthy {
                    self.progress.health = ContainerHealth::Unhealthy;
                }
                let status = self.status(self.progress.state);
                let status = TaskStatus { timestamp: self.since, err: problem.clone(), ..status };
                self.context.statuses.report(self.id(), status.clone());
                self.progress.failure = Some(Failure::failed(problem));
                // Otherwise the next process would judge the task by the exit code that its stop has caused.
                self.save(status).await;
            }
        }
    }

    /// Waits until other nodes do not send the task new connections any more, and their proxies have its responses.
    pub(super) async fn drain(&self) {
        let mut request_grace = self.stop_grace_period();

        // Managers know when a task has to stop, but not that it is unhealthy until they have acknowledged that.
        if self.progress.health == ContainerHealth::Unhealthy {
            if !self.is_failure_acknowledged(ACKNOWLEDGE_TIMEOUT).await {
                return;
            }
            // The task may never answer its open requests.
            request_grace = Duration::ZERO;
        }
        self.context.draining.wait_until_drained(self.id(), request_grace).await;
    }
}
