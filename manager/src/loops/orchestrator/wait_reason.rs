//! Explains what the tasks of a service wait for: a dependency, their restart, their predecessor, their node, or their turn.
//!
//! The reasons are derived when tasks are read. They change every second, and would fill the log if they were stored.

use std::time::SystemTime;

use proto::model::{Node, Service, Task, TaskId, TaskState, TaskStatus};
use raft_store::Tables;

use super::slot::{SlotTasks, may_still_run, slots};
use super::wait_phrase::{for_node, for_restart, for_stop};
use super::{dependencies, eviction, job, restart};

/// Returns a message for the newest task of each slot that waits.
pub fn wait_reasons<'a>(
    view: &'a Tables,
    service: &'a Service,
    now: SystemTime,
) -> impl Iterator<Item = (&'a TaskId, String)> {
    let reasons = if service.spec.mode.is_job() {
        job::wait_reasons(view, service, now)
    } else {
        let unmet = dependencies::unmet(view, service, now).map(|unmet| unmet.phrase);
        slots(view, service)
            .values()
            .filter_map(|slot| of_slot(view, service, slot, unmet.clone(), now))
            .collect()
    };
    reasons.into_iter().map(|(task, reason)| (&task.id, format!("{}{reason}", TaskStatus::WAITS)))
}

fn of_slot<'a>(
    view: &Tables,
    service: &Service,
    slot: &SlotTasks<'a>,
    for_dependency: Option<String>,
    now: SystemTime,
) -> Option<(&'a Task, String)> {
    let task = slot.not_removed().next_back()?;
    let reason = if task.status.state.is_terminal() {
        let is_restarted = restart::is_allowed(slot, &service.spec.task.restart);
        for_restart(restart::creation_delayed_until(service, slot).filter(|_| is_restarted)?, now)
    } else if task.desired == TaskState::Ready {
        for_dependency
            .or_else(|| for_predecessor(view, slot))
            .or_else(|| for_restart(restart::start_of(view, slot, task, &[]), now))
    } else {
        let for_turn = |node: &Node| format!("for its turn to leave {}", node.name());
        for_node(view, task).or_else(|| eviction::node_to_leave(view, service, task).map(for_turn))
    };
    Some((task, reason?))
}

fn for_predecessor(view: &Tables, slot: &SlotTasks<'_>) -> Option<String> {
    let stopping =
        slot.tasks.iter().find(|task| task.desired > TaskState::Running && may_still_run(view, task))?;
    for_stop(view, stopping)
}
