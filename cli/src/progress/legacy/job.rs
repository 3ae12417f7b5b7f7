//! Gives up on a job's run as `swarmctl` 0.3 did.

use std::time::Duration;

use proto::model::{RestartCondition, Service, Task, TaskState};

use super::convergence::PENDING_TIMEOUT;
use crate::progress::slots::{Slots, has_failed, pending_task};
use crate::progress::verdict::Obstacle;

/// Failed tasks in one slot that make the command fail if restarts have no limit. Such a run never fails.
const MAX_FAILURES: usize = 3;

/// The reason why a run may never end, if there is one. `idle` is the time since a task last had a node.
pub fn obstacle<'a>(service: &Service, slots: &'a Slots, idle: Duration) -> Option<Obstacle<'a>> {
    let policy = &service.spec.task.restart;
    let is_endless = policy.condition != RestartCondition::None && policy.max_attempts == 0;
    let repeated_failure = |tasks: &'a Vec<Task>| {
        let failed: Vec<&Task> = tasks.iter().filter(|task| has_failed(service, task)).collect();
        let may_succeed =
            tasks.iter().any(|task| matches!(task.status.state, TaskState::Running | TaskState::Complete));
        failed.last().copied().filter(|_| is_endless && !may_succeed && failed.len() >= MAX_FAILURES)
    };
    if let Some(task) = slots.values().find_map(repeated_failure) {
        return Some(Obstacle::Failures(task));
    }

    if idle < PENDING_TIMEOUT {
        return None;
    }
    match slots.values().find_map(|tasks| pending_task(tasks)) {
        Some(task) => {
            Some(Obstacle::NoNode(format!("task {} is pending: {}", task.annotations.name, task.status.err)))
        }
        None => slots.is_empty().then(|| Obstacle::NoNode("no node has a task of it".to_owned())),
    }
}
