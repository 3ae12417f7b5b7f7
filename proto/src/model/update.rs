//! The settings and the status of the procedures that replace a service's tasks: updates, rollbacks and rebalances.

use std::time::{Duration, SystemTime};

use super::TaskId;

#[derive(Clone, Debug, PartialEq)]
pub struct UpdateConfig {
    /// Slots updated at a time, 0: all.
    pub parallelism: u64,
    /// The time that a new task must have run before the next slots are updated.
    pub delay: Duration,
    pub failure_action: FailureAction,
    /// The time for which a new task is monitored. If it ends sooner, it has failed.
    pub monitor: Duration,
    /// Part of the slots that may fail, 0 to 1.
    pub max_failure_ratio: f32,
    pub order: UpdateOrder,
}

impl Default for UpdateConfig {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay: Duration::ZERO,
            failure_action: FailureAction::Pause,
            monitor: Duration::from_secs(5),
            max_failure_ratio: 0.0,
            order: UpdateOrder::StopFirst,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailureAction {
    #[default]
    Pause,
    Continue,
    Rollback,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UpdateOrder {
    #[default]
    StopFirst,
    StartFirst,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpdateStatus {
    pub state: UpdateState,
    pub started_at: Option<SystemTime>,
    pub completed_at: Option<SystemTime>,
    pub message: String,
    /// The task that has made the update or its rollback fail.
    pub failed_task: Option<TaskId>,
    /// The managers are taking a failed update back, or have done so.
    pub is_automatic_rollback: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UpdateState {
    #[default]
    Unknown,
    Updating,
    Paused,
    Completed,
    RollbackStarted,
    RollbackPaused,
    RollbackCompleted,
}

/// The last request to spread the tasks evenly again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebalanceStatus {
    pub started_at: SystemTime,
    /// `None` while tasks are moved.
    pub completed_at: Option<SystemTime>,
    /// The reason why it has ended early; empty if it has not.
    pub error: String,
    /// The task whose failure has ended it.
    pub failed_task: Option<TaskId>,
}

impl RebalanceStatus {
    /// The status of a rebalance that has not failed.
    pub const fn new(started_at: SystemTime, completed_at: Option<SystemTime>) -> Self {
        Self { started_at, completed_at, error: String::new(), failed_task: None }
    }
}
