//! Finds the task whose namespaces another task joins, as with `service:…` in Compose's `network_mode`, `pid` or `ipc`.

use proto::model::{Task, TaskState};
use raft_store::{Change, Object, Tables};

use crate::infra::reconcile::versions;

/// Returns the newest task that runs in the first slot of the service that `task` names.
pub(super) fn of<'a>(view: &'a Tables, task: &Task) -> Option<&'a Task> {
    let service = view.services().by_name(task.spec.namespace_owner()?)?;
    let running = view.tasks().by_service(&service.id).map(|owner| &**owner);
    let running = running.filter(|owner| owner.desired == TaskState::Running && owner.has_process());
    running.min_by_key(|owner| (owner.slot, std::cmp::Reverse(owner.meta.created_at)))
}

/// Returns whether a task has started that others may be waiting for.
pub(super) fn has_started(change: &Change, view: &Tables) -> bool {
    let (before, Some(after)) = versions(change, Object::as_task) else { return false };
    after.has_process()
        && !before.is_some_and(|before| before.has_process())
        && view.services().dependents(&after.service_annotations.name).next().is_some()
}
