//! Adds a failed task's node to a cause. An error such as "no space left" is of little use without it.

use proto::model::{Failure, Task, TaskId, TaskState};
use proto::printable::abridged_to;
use raft_store::Tables;

use crate::rules::tasks::convergence;

const ON_NODE: &str = " (on node ";
/// Leaves room for the node within the limit of a condition's reason.
const MAX_ERROR_BYTES: usize = 500;

pub(super) fn of_task(view: &Tables, task: &Task) -> String {
    with_node(view, &task.status.err, Some(task))
}

/// `message` is the status of an update or a job, which may blame a task.
pub(super) fn of_status(view: &Tables, message: &str, failed_task: Option<&TaskId>) -> String {
    let task = failed_task.and_then(|id| view.task(id));
    with_node(view, message, task.map(|task| &**task))
}

pub(super) fn of_deploy(view: &Tables, failure: &Failure) -> String {
    let task = failure.task.as_ref().and_then(|id| view.task(id));
    with_node(view, &format!("{}: {}", failure.service, failure.reason), task.map(|task| &**task))
}

/// Once a task has its node, the advice for its wait is outdated, and would part it from its data.
pub(super) fn of_lasting_failure(view: &Tables, failure: &Failure) -> String {
    let service = view.services().by_name(&failure.service);
    let tasks = service.into_iter().flat_map(|service| view.tasks().by_service(&service.id));
    let live = Vec::from_iter(tasks.filter(|task| task.desired <= TaskState::Running));
    let all_run = !live.is_empty() && live.iter().all(|task| task.status.state == TaskState::Running);

    if all_run && convergence::is_about_placement(&failure.reason) {
        return format!("{}: a task waited too long for a node, but all tasks run now", failure.service);
    }
    of_deploy(view, failure)
}

/// The part of a cause that stays the same when the next task fails on another node.
pub(super) fn without_node(cause: &str) -> &str {
    cause.rsplit_once(ON_NODE).map_or(cause, |(error, _)| error)
}

fn with_node(view: &Tables, error: &str, task: Option<&Task>) -> String {
    match task.and_then(|task| view.node(task.node.as_ref()?)) {
        Some(node) => format!("{}{ON_NODE}{})", abridged_to(error, MAX_ERROR_BYTES), node.name()),
        None => error.into(),
    }
}
