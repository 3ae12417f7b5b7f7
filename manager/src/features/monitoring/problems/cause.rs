//! Adds a failed task's node to a cause. An error such as "no space left" is of little use without it.

use proto::model::{Failure, Task, TaskId};
use proto::printable::abridged_to;
use raft_store::Tables;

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
