//! Explains what the tasks of a service wait for: a dependency, their restart, their predecessor, their node, or their turn.
//!
//! The reasons are derived when tasks are read. They change every second, and would fill the log if they were stored.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{Node, Service, ServiceId, Slot, Task, TaskId, TaskState};
use raft_store::Tables;

use super::slot::{SlotTasks, group, may_still_run, node_to_leave};
use super::wait_phrase::{for_node, for_restart, for_stop};
use super::{at_most_one, dependencies, job, restart};
use crate::rules::volumes::{holds, losses};

/// Returns a message for the newest task of each slot that waits.
pub fn wait_reasons<'a>(
    view: &'a Tables,
    service: &'a Service,
    now: SystemTime,
) -> impl Iterator<Item = (&'a TaskId, String)> {
    in_slots(view, service, view.tasks().by_service(&service.id), now)
}

/// Like [`wait_reasons`], but reads only the slots of `tasks`, except in jobs.
pub fn wait_reasons_of<'a>(
    view: &'a Tables,
    tasks: &[&'a Arc<Task>],
    now: SystemTime,
) -> HashMap<&'a TaskId, String> {
    let mut slots: BTreeMap<&ServiceId, BTreeSet<Slot>> = BTreeMap::new();
    for task in tasks {
        slots.entry(&task.service).or_default().insert(task.slot);
    }
    let mut reasons = HashMap::new();
    for (id, slots) in slots {
        let Some(service) = view.service(id) else { continue };
        let tasks = slots.into_iter().flat_map(|slot| view.tasks().by_slot(id, slot));
        reasons.extend(in_slots(view, service, tasks, now));
    }
    reasons
}

/// `tasks` must contain whole slots.
fn in_slots<'a>(
    view: &'a Tables,
    service: &'a Service,
    tasks: impl Iterator<Item = &'a Arc<Task>>,
    now: SystemTime,
) -> impl Iterator<Item = (&'a TaskId, String)> {
    let reasons = if service.is_stopped() {
        Vec::new()
    } else if service.spec.mode.is_job() {
        job::wait_reasons(view, service, now)
    } else {
        let unmet = dependencies::unmet(view, service, now).map(|unmet| unmet.phrase);
        group(service, tasks.map(Arc::as_ref))
            .values()
            .filter_map(|slot| of_slot(view, service, slot, unmet.clone(), now))
            .collect()
    };
    reasons.into_iter().map(|(task, reason)| (&task.id, format!("waits {reason}")))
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
    } else if let Some(for_operation) = holds::wait_phrase(view, task) {
        Some(for_operation)
    } else if let Some(for_recovery) = losses::wait_phrase(view, task) {
        Some(for_recovery)
    } else if task.desired == TaskState::Ready {
        at_most_one::wait_phrase(view, service, slot)
            .or(for_dependency)
            .or_else(|| for_predecessor(view, slot))
            .or_else(|| for_restart(restart::start_of(view, slot, task), now))
    } else {
        let for_turn = |node: &Node| format!("for its turn to leave {}", node.name());
        for_node(view, task).or_else(|| node_to_leave(view, service, task).map(for_turn))
    };
    Some((task, reason?))
}

fn for_predecessor(view: &Tables, slot: &SlotTasks<'_>) -> Option<String> {
    let stopping =
        slot.tasks.iter().find(|task| task.desired > TaskState::Running && may_still_run(view, task))?;
    for_stop(view, stopping)
}
