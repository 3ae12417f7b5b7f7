//! Reads the state of a service's update: whether it is under way, and which tasks count as its failures.
//!
//! The orchestrator pauses or rolls back by these rules, and `convergence` predicts that from the same rules.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto::model::{FailureAction, RestartCondition, Service, Task, TaskState, UpdateOrder, UpdateState};
use raft_store::Tables;

use super::restart::ended_by_itself;
use super::slot::{SlotTasks, is_up_to_date};
use crate::rules::placement::filter::waits_for_path;

/// The time in which a task gets its image and starts, before its monitored time begins.
const START_UP: Duration = Duration::from_secs(5 * 60);

/// The time for which a task may wait for a node or an address.
pub(crate) const PENDING_TIMEOUT: Duration = Duration::from_secs(20);

/// The tasks that run during an update.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Serving {
    /// At least one running task still has to be replaced.
    OldTasks,
    OnlyNewTasks,
    Nothing,
}

/// Returns whether an update or a rollback is under way, paused, or about to begin.
pub(crate) fn is_updating(view: &Tables, service: &Service) -> bool {
    let state = service.update_status.as_ref().map(|status| status.state);
    let is_outdated = |task: &Arc<Task>| task.desired <= TaskState::Running && !is_up_to_date(service, task);
    matches!(state, Some(UpdateState::Updating | UpdateState::Paused))
        || service.is_rolling_back()
        || view.tasks().by_service(&service.id).any(is_outdated)
}

pub(crate) fn is_under_way(service: &Service) -> bool {
    let state = service.update_status.as_ref().map(|status| status.state);
    matches!(state, Some(UpdateState::Updating | UpdateState::RollbackStarted))
}

/// Returns whether the update under way pauses or rolls back if its new tasks find no node.
pub(crate) fn fails_without_node(service: &Service, serving: Serving) -> bool {
    let config = service.update_config();
    match serving {
        Serving::OldTasks => {
            config.failure_action != FailureAction::Continue || config.order == UpdateOrder::StartFirst
        }
        Serving::OnlyNewTasks => false,
        // A pause would protect nothing.
        Serving::Nothing => config.failure_action == FailureAction::Rollback && !service.is_rolling_back(),
    }
}

/// The slot's last task of the current spec that has failed during the update.
pub(crate) fn failed_task<'a>(service: &Service, slot: &SlotTasks<'a>) -> Option<&'a Task> {
    let started = service.update_status.as_ref()?.started_at?;
    slot.attempts()
        .into_iter()
        .rfind(|task| has_failed(service, task, started) && is_up_to_date(service, task))
}

/// Returns whether the task has failed during the update, so that it counts as a failure of the new spec.
fn has_failed(service: &Service, task: &Task, update_started: SystemTime) -> bool {
    let may_complete = service.spec.task.restart.condition != RestartCondition::Any;
    let has_completed = may_complete && task.status.state == TaskState::Complete;
    let age = task.status.since().duration_since(task.meta.created_at).unwrap_or_default();
    let ended_soon = age <= service.update_config().monitor + START_UP || was_never_healthy(task);
    let is_excused = has_completed || waits_for_registry(task);
    let has_ended_badly = ended_by_itself(task) && !is_excused && ended_soon;
    let lacks_path = task.desired <= TaskState::Running && waits_for_path(task);
    (has_ended_badly || lacks_path) && task.meta.created_at >= update_started
}

/// Returns whether the task's slot tries again until the registry is back. Without a digest, the registry has never
/// answered and may not exist.
pub(crate) fn waits_for_registry(task: &Task) -> bool {
    let policy = &task.spec.restart;
    let is_always_replaced = policy.condition != RestartCondition::None && policy.max_attempts == 0;
    task.status.is_registry_fault() && task.spec.container.image.contains('@') && is_always_replaced
}

/// A task that never became healthy has failed the update, however long its health check has given it to start.
fn was_never_healthy(task: &Task) -> bool {
    task.status.health().is_some_and(|health| !health.succeeded)
}
