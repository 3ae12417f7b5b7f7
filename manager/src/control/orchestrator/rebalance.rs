//! Moves the tasks of a replicated service to other nodes, in batches of the update's parallelism.
//!
//! Nothing is remembered but the service's rebalance status. A slot *moves* while it has a running task and, beside it,
//! a live one that was created since the rebalance began. The old task stops when the new one has run for the monitored
//! time: nobody needs the move, so it must not cost a task that works. `placement::moves` chooses tasks and nodes.

use std::collections::{BTreeMap, HashSet};
use std::time::SystemTime;

use proto::model::{RebalanceStatus, Service, Task, TaskId, TaskState};
use raft_store::Tables;

use super::Action;
use super::service_plan::ServicePlan;
use crate::rules::availability::accepts_tasks;
use crate::rules::placement::moves;
use crate::rules::tasks::at_most_one;
use crate::rules::tasks::slot::{SlotId, SlotTasks, cause, is_viable};
use crate::rules::tasks::status::rebalance_started_at;
use crate::rules::tasks::update_state::is_updating;

/// Ends the moves that have succeeded, and the rebalance if one has failed. Returns one task of each slot that moves:
/// the slot is planned without it.
pub(super) fn follow_moves<'a>(
    view: &Tables,
    service: &Service,
    slots: &BTreeMap<SlotId, SlotTasks<'a>>,
    now: SystemTime,
    plan: &mut ServicePlan,
) -> HashSet<&'a TaskId> {
    let Some(started_at) = rebalance_started_at(service) else { return HashSet::new() };
    let moves: Vec<(&Task, &Task)> =
        slots.values().filter_map(|slot| moving(view, slot, started_at)).collect();
    let failed_move = || moves.iter().find_map(|(_, new)| Some((failure(view, new)?, Some(new.id.clone()))));
    let error = is_updating(view, service).then(|| ("an update of the service has begun".to_owned(), None));
    let error = error.or_else(failed_move);
    let has_failed = error.is_some();
    if let Some((error, failed_task)) = error {
        let status = RebalanceStatus { started_at, completed_at: Some(now), error, failed_task };
        plan.actions.push(set_status(service, status));
    }
    let mut second_tasks = HashSet::new();
    for (old, new) in moves.into_iter().filter(|(_, new)| !new.status.state.is_terminal()) {
        let runs = new.status.state == TaskState::Running && !new.status.has_died();
        let proven_at = runs.then(|| new.status.since() + service.spec.update.monitor);
        let mut second = new;
        match proven_at {
            // As history it would be the last task of the slot, by which restarts are judged.
            _ if has_failed => plan.raise_desired_state(new, TaskState::Remove),
            Some(at) if at <= now => {
                plan.raise_desired_state(old, TaskState::Shutdown);
                second = old;
            }
            Some(at) => plan.wake_up_at(at),
            None => {}
        }
        second_tasks.insert(&second.id);
    }
    second_tasks
}

/// Begins the next moves or completes the rebalance. No task of the service moves or stops.
pub(super) fn begin_moves(view: &Tables, service: &Service, now: SystemTime, plan: &mut ServicePlan) {
    let under_way = rebalance_started_at(service);
    let Some(since) = under_way.or_else(|| last_join(view, service)).filter(|_| !is_updating(view, service))
    else {
        return;
    };
    let parallelism = usize::try_from(service.spec.update.parallelism).ok().filter(|count| *count > 0);
    // A move starts the new task first.
    let limit = if at_most_one::applies(view, service) { 0 } else { parallelism.unwrap_or(usize::MAX) };
    let moves = moves::plan(view, service, since, now, limit);
    let status = RebalanceStatus::new;
    match under_way {
        None if moves.is_empty() => {}
        // The scheduler is about to give the room to that task, which changes the spread.
        _ if !moves.is_empty() && has_waiting_task(view, service) => return,
        None => plan.actions.push(set_status(service, status(now, None))),
        Some(at) if moves.is_empty() => plan.actions.push(set_status(service, status(at, Some(now)))),
        Some(at) => {
            if let Some(end) = end_of_delay(view, service, at).filter(|end| *end > now) {
                return plan.wake_up_at(end);
            }
        }
    }
    plan.actions.extend(moves.into_iter().map(|planned| Action::MoveTask {
        service: service.id.clone(),
        spec_version: service.spec_version,
        task: planned.task.id.clone(),
        node: planned.to.clone(),
    }));
}

/// The last change of an available node, if the service rebalances on such changes and has not done so since. Nodes do
/// not record since when they are available, and any leader can read this time. The changes during a rebalance that has
/// failed do not count, so it is not repeated.
fn last_join(view: &Tables, service: &Service) -> Option<SystemTime> {
    if !service.spec.rebalance_on_join {
        return None;
    }
    let joined = view
        .nodes()
        .iter()
        .filter(|node| accepts_tasks(view, node))
        .map(|node| node.meta.updated_at)
        .max()?;
    let last = service.rebalance_status.as_deref();
    let handled =
        last.map(|last| last.completed_at.filter(|_| !last.error.is_empty()).unwrap_or(last.started_at));
    (Some(joined) > handled).then_some(joined)
}

/// The old and the new task of a slot that moves. The new one may have failed.
fn moving<'a>(view: &Tables, slot: &SlotTasks<'a>, started_at: SystemTime) -> Option<(&'a Task, &'a Task)> {
    let is_new = |task: &Task| task.meta.created_at >= started_at;
    let old = slot.viable(view).find(|task| task.status.state == TaskState::Running && !is_new(task))?;
    Some((old, slot.live().find(|task| is_new(task))?))
}

/// The error of the rebalance, if the new task of a move will not run. After a missing path, another node is tried.
fn failure(view: &Tables, new: &Task) -> Option<String> {
    if is_viable(view, new) || new.status.is_missing_path() {
        return None;
    }
    let is_lost = !new.status.state.is_terminal() && new.status.err.is_empty();
    let cause = if is_lost { "its node is no longer available" } else { cause(new) };
    Some(format!("rebalance stopped due to failure of task {}: {cause}", new.id))
}

fn has_waiting_task(view: &Tables, service: &Service) -> bool {
    view.tasks().waiting().by_service(&service.id, TaskState::Pending).next().is_some()
}

fn end_of_delay(view: &Tables, service: &Service, started_at: SystemTime) -> Option<SystemTime> {
    let new = view.tasks().by_service(&service.id).filter(|task| task.meta.created_at >= started_at);
    let running = new.filter(|task| task.status.state == TaskState::Running);
    running.map(|task| task.status.since() + service.spec.update.delay).max()
}

fn set_status(service: &Service, status: RebalanceStatus) -> Action {
    Action::SetRebalanceStatus {
        service: service.id.clone(),
        before: service.rebalance_status.as_deref().cloned(),
        status,
    }
}
