//! Chooses a node for every task that waits for one.
//!
//! `filter` decides which nodes fit, `rank` which of them is best. Tasks of global services already have their node:
//! for them only the filters are checked. A task that fits on no node stays PENDING and says why; it is planned again
//! when a node, a task or the resources in use change, never by polling.
//!
//! Invariant: a task that the plan has placed counts for the rest of the plan, so no node is promised more than it has.

mod filter;
mod host_ports;
mod node_faults;
mod node_set;
mod plan;
mod rank;

use std::time::SystemTime;

use proto::model::{Availability, Node, NodeState, Task, TaskState};
use raft_store::{Change, Object, Tables, Transaction};

pub use self::plan::Action;
use crate::reconcile::{Plan, Reconciler, WorkItems, versions};
use crate::{pending_task, placement};

/// The state in which the scheduler takes tasks on.
const INPUT_STATE: TaskState = TaskState::Pending;

pub struct Scheduler;

impl Reconciler for Scheduler {
    const NAME: &'static str = "scheduler";
    /// All waiting tasks are one work item, since they compete for the same nodes.
    type Item = ();
    type Action = Action;

    fn affected(&self, change: &Change, _: &Tables) -> Vec<()> {
        match change.object() {
            Object::Node(_) if node_may_take_more(change) => vec![()],
            Object::Task(_) if task_matters(change) => vec![()],
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, _: &WorkItems<()>, now: SystemTime) -> Plan<(), Action> {
        Plan { actions: plan::plan(view, now), ..Plan::default() }
    }

    fn apply(&self, action: &Action, now: SystemTime, tx: &mut Transaction) {
        match action {
            Action::Assign { task, node, ports } => {
                let accepts_tasks = tx.node(node).is_some_and(|node| placement::accepts_tasks(node));
                let waiting = pending_task::find(tx, task, INPUT_STATE);
                let Some(mut task) = waiting.filter(|_| accepts_tasks) else { return };
                task.node = Some(node.clone());
                let configs = task.endpoint.iter_mut().flat_map(|endpoint| &mut endpoint.ports);
                for (config, port) in configs.filter(|config| config.published.is_none()).zip(ports) {
                    config.published = Some(*port);
                }
                task.status.state = TaskState::Assigned;
                task.status.message = "scheduler assigned task to node".into();
                task.status.err.clear();
                task.status.timestamp = now;
                tx.update(task);
            }
            Action::SetReason { task, reason } => pending_task::set_reason(tx, task, INPUT_STATE, reason),
        }
    }
}

fn is_waiting(task: &Task) -> bool {
    pending_task::is_waiting(task, INPUT_STATE)
}

/// Returns whether the node may now take tasks that it could not take before.
fn node_may_take_more(change: &Change) -> bool {
    let (before, after) = versions(change, Object::as_node);
    let Some(after) = after else { return false };
    let Some(before) = before else { return true };
    let readiness =
        |node: &Node| (node.status.state == NodeState::Ready, node.spec.availability == Availability::Active);
    readiness(before) != readiness(after)
        || before.spec != after.spec
        || before.role != after.role
        || before.description != after.description
        || before.status.addr != after.status.addr
}

/// Returns whether the task now waits for a node, or leaves room for another one.
fn task_matters(change: &Change) -> bool {
    let has_node = |task: &Task| task.node.is_some() && !task.status.state.is_terminal();
    let is_live = |task: &Task| task.desired <= TaskState::Running;
    match versions(change, Object::as_task) {
        (before, Some(after)) if is_waiting(after) => !before.is_some_and(|before| is_waiting(before)),
        (Some(before), Some(after)) => {
            (has_node(before) && !has_node(after)) || (is_live(before) && !is_live(after))
        }
        (Some(before), None) => has_node(before) || is_live(before),
        (None, _) => false,
    }
}
