//! Gives up tasks whose last state will never be reported, since their node is lost.

use proto::model::{NodeId, Task, TaskState, TaskStatus};
use raft_store::Transaction;

pub fn orphan(tx: &mut Transaction, task: &Task, message: &str) {
    let status = TaskStatus::new(TaskState::Orphaned, message, tx.now());
    let status = TaskStatus { container: task.status.container.clone(), ..status };
    tx.update(Task { status, ..task.clone() });
}

/// Gives up all tasks of the node that have not ended.
pub fn orphan_all(tx: &mut Transaction, node: &NodeId, message: &str) {
    let live = tx.tasks().by_node(node).filter(|task| !task.status.state.is_terminal());
    live.cloned().collect::<Vec<_>>().iter().for_each(|task| orphan(tx, task, message));
}
