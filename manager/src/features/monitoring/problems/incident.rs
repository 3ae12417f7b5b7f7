//! Finds the task whose last output may explain a problem.

use proto::model::{Failure, Service, Task, TaskState};
use proto::stats::{Condition, Incident, ProblemCode};
use raft_store::Tables;

/// Adds the service's latest failure, if failures cause this kind of problem.
pub(super) fn add(view: &Tables, service: &Service, condition: Condition) -> Condition {
    let counts_exits = match condition.code() {
        ProblemCode::TasksFailing => true,
        ProblemCode::JobFailed | ProblemCode::UpdatePaused | ProblemCode::UpdateRolledBack => false,
        _ => return condition,
    };

    let ended = view.tasks().by_service(&service.id).filter(|task| match task.status.state {
        TaskState::Failed | TaskState::Rejected => true,
        TaskState::Complete => counts_exits,
        _ => false,
    });
    let latest = ended.max_by_key(|task| task.status.since());
    Condition { incident: latest.and_then(|task| of_task(view, task)), ..condition }
}

pub(super) fn of_deploy(view: &Tables, failure: &Failure) -> Option<Incident> {
    of_task(view, view.task(failure.task.as_ref()?)?)
}

/// A task that has never started has no output.
fn of_task(view: &Tables, task: &Task) -> Option<Incident> {
    if task.status.state < TaskState::Starting || task.status.state == TaskState::Rejected {
        return None;
    }
    Some(Incident {
        // This time comes from the node's clock, like the times in the task's log.
        time: Some(task.status.timestamp.into()),
        service_name: view.service(&task.service)?.name().into(),
        task_id: task.id.to_string(),
        route: String::new(),
    })
}
