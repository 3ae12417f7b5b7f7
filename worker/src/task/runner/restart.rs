//! Restarts a task in place if its process has ended and no manager takes note. See `docs/internals/self-healing.md`.
//!
//! Managers replace a task only when its end is reported. So the runner first reports the exit alone, and then
//! either ends the task or restarts it.

use std::time::Duration;

use proto::model::TaskState;
use tokio::time::{Instant, timeout};

use super::{Runner, prepare, until_it_must_end};
use crate::task::data::TaskData;
use crate::task::step::{Container, ContainerHealth};
use crate::task_network::sandbox_key;

/// The least time that the managers get to acknowledge a failure. It covers an election.
pub(super) const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Managers that are there have answered by then, and tell the other nodes faster than probes would.
const WITHDRAW_AFTER: Duration = Duration::from_millis(200);

impl Runner {
    pub(super) async fn recover(&mut self) {
        let Container::Exited(exit) = &self.progress.container else { return };
        let has_failed = exit.code != 0 || self.progress.failure.is_some();
        let policy = &self.assigned.task.spec.restart;
        let Some(delay) = self.restarts.record_exit(policy, has_failed, Instant::now()) else {
            self.progress.may_restart = false;
            return;
        };

        // An earlier acknowledgement does not show that a manager is still there.
        self.context.statuses.resend_or_report(self.id(), || self.status(self.progress.state));
        let mut goal = self.goal.clone();
        let is_acknowledged = tokio::select! {
            is_acknowledged = self.is_failure_acknowledged(delay.max(ACKNOWLEDGE_TIMEOUT)) => is_acknowledged,
            () = until_it_must_end(&mut goal) => return,
        };

        let mut data = TaskData::default();
        let lacks_data = self.context.data.collect(&self.assigned.task.spec.container, &mut data).is_some();
        if is_acknowledged || lacks_data {
            self.progress.may_restart = false;
        } else {
            self.failures.record_end(if has_failed { TaskState::Failed } else { TaskState::Complete });
            Box::pin(self.restart(data)).await;
        }
    }

    /// Waits for a manager to acknowledge the task's last status. Withdraws the task unless that happens at once.
    pub(super) async fn is_failure_acknowledged(&self, patience: Duration) -> bool {
        let acknowledged = || self.context.statuses.until_acknowledged(self.id());
        if timeout(WITHDRAW_AFTER, acknowledged()).await.is_ok() {
            return true;
        }

        self.set_withdrawn(true).await;
        timeout(patience.saturating_sub(WITHDRAW_AFTER), acknowledged()).await.is_ok()
    }

    pub(super) async fn set_withdrawn(&self, is_withdrawn: bool) {
        if self.assigned.has_sandbox() && self.has_networks() {
            self.context.networks.set_withdrawn(sandbox_key(self.id()), is_withdrawn).await;
        }
    }

    /// Replaces the container by one that is ready to start.
    async fn restart(&mut self, data: TaskData) {
        tracing::warn!(task = %self.id(), "restarting a task that has failed or exited, since no manager is reachable");
        let mut goal = self.goal.clone();
        let created = tokio::select! {
            created = prepare::recreate(&self.context, &self.assigned, data) => created,
            () = until_it_must_end(&mut goal) => return,
        };

        if let Err(failure) = created {
            self.progress.may_restart = false;
            self.progress.failure = Some(failure);
            return;
        }
        self.restarts.record_restart(&self.assigned.task.spec.restart, Instant::now());
        self.checker = None;

        // The managers keep the status with the exit until the task is reported as running again.
        self.progress.state = TaskState::Ready;
        self.progress.container = Container::Created;
        self.progress.health = ContainerHealth::Starting;
        self.progress.failure = None;
    }
}
