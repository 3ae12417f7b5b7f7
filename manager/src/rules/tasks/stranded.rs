//! Lets a task on a node that is down carry on, as long as no other node can take its place.
//!
//! The node may only be cut off for a moment. Stopping the task gains nothing until its replacement has a node, and it would
//! interrupt a database that can run nowhere else.
//!
//! Invariant: while a slot has a stranded task, its replacement is not told to run.

use std::collections::BTreeSet;

use proto::model::{NodeState, Service, Task, TaskState};
use raft_store::Tables;

use crate::rules::tasks::slot::{SlotTasks, has_lost_namespace, is_alive, is_up_to_date, may_keep};

/// Returns whether the task would be viable and current, were its node not down.
pub(crate) fn is_stranded(view: &Tables, service: &Service, task: &Task) -> bool {
    let Some(node) = task.node.as_ref().and_then(|id| view.node(id)) else { return false };
    node.status.state == NodeState::Down
        && task.desired == TaskState::Running
        && is_alive(task)
        && is_up_to_date(service, task)
        && may_keep(view, node, task)
        && !has_lost_namespace(view, task)
}

/// Returns whether the task's node has returned from a reboot, so that the task's replacement is needed after all.
pub(crate) fn has_ended_with_reboot(view: &Tables, slot: &SlotTasks<'_>, task: &Task) -> bool {
    let reboot = task.node.as_ref().and_then(|id| view.node(id)?.status.rebooted_at);
    is_alive(task)
        && reboot.is_some_and(|at| task.status.since() < at)
        && slot.live().any(|other| other.desired == TaskState::Ready)
}

/// The number of the service's stranded tasks. Of a replicated service, it reads only the slots in which a task waits.
pub(crate) fn count(view: &Tables, service: &Service) -> usize {
    if service.spec.mode.is_global() {
        return view.tasks().by_service(&service.id).filter(|task| is_stranded(view, service, task)).count();
    }

    let waiting = [TaskState::New, TaskState::Pending]
        .map(|state| view.tasks().waiting().by_service(&service.id, state));
    let replacements = waiting.into_iter().flatten().filter(|task| task.desired == TaskState::Ready);
    let slots = BTreeSet::from_iter(replacements.map(|task| task.slot));
    let in_slots = slots.into_iter().flat_map(|slot| view.tasks().by_slot(&service.id, slot));
    in_slots.filter(|task| is_stranded(view, service, task)).count()
}
