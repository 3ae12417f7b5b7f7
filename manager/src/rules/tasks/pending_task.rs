//! Tasks that wait for a control loop. The allocator takes them on in the state NEW, the scheduler in PENDING; neither
//! takes on tasks whose desired state is Shutdown or Remove.

use proto::model::{Task, TaskCause, TaskId, TaskState};
use raft_store::Transaction;

/// Returns whether the task waits for the loop that takes tasks on in `state`.
pub fn is_waiting(task: &Task, state: TaskState) -> bool {
    task.status.state == state && task.desired <= TaskState::Running
}

/// Returns a copy of the task, to be changed, if it still waits.
pub fn find(tx: &Transaction, id: &TaskId, state: TaskState) -> Option<Task> {
    tx.task(id).filter(|task| is_waiting(task, state)).map(|task| Task::clone(task))
}

/// Writes into the task's status why it still waits.
pub fn set_reason(tx: &mut Transaction, id: &TaskId, state: TaskState, cause: TaskCause, reason: &str) {
    if let Some(mut task) = find(tx, id, state) {
        task.status.cause = cause;
        task.status.err = reason.into();
        tx.update(task);
    }
}
