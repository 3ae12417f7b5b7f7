//! Chooses a node for every task that waits for one.
//!
//! [`crate::rules::placement`] decides which nodes fit and which of them is best. Tasks of global services and of a
//! rebalance already have their node, and others follow their `volumes` or their `namespace_owner`. For them, only the
//! filters are checked. A task that fits on no node stays PENDING and says why; it is planned again when a node, a task or
//! a placement changes, or when a missing path is tried again.
//!
//! Invariant: a task that the plan has placed counts for the rest of the plan, so no node is promised more than it has.
//! Only a task and its `predecessor`, which never run together, may be promised the same room.

mod namespace_owner;
mod plan;
mod slot_runs;
mod volumes;

use std::time::SystemTime;

use proto::model::{GenericResource, Node, NodeId, Task, TaskCause, TaskId, TaskState, VolumeName};
use raft_store::{Change, Object, Tables, Transaction};

use crate::infra::reconcile::{Plan, Reconciler, WorkItems, versions};
use crate::rules::availability;
use crate::rules::tasks::pending_task;
use crate::rules::volumes::edit;

/// The state in which the scheduler takes tasks on.
const INPUT_STATE: TaskState = TaskState::Pending;

pub struct Scheduler;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Also makes the node the placement of the task's volumes.
    Assign {
        task: TaskId,
        node: NodeId,
        /// The published ports in host mode that the task has left open.
        ports: Vec<u16>,
        generic_resources: Vec<GenericResource>,
    },
    /// The task still waits, for another reason than its status says.
    SetReason { task: TaskId, cause: TaskCause, reason: String },
    /// Removes a placement that no task has used.
    Release { volume: VolumeName },
}

impl Reconciler for Scheduler {
    const NAME: &'static str = "scheduler";
    /// All waiting tasks are one work item, since they compete for the same nodes.
    type Item = ();
    type Action = Action;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<()> {
        match change.object() {
            Object::Node(_) if node_matters(change) => vec![()],
            Object::Task(_) if task_matters(change) || namespace_owner::has_started(change, view) => vec![()],
            Object::Volume(_) if change.before.is_some() => vec![()],
            Object::VolumeOperation(_) => vec![()],
            Object::Cluster(cluster) if cluster.recovery.is_some() => vec![()],
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, _: &WorkItems<()>, now: SystemTime) -> Plan<(), Action> {
        plan::plan(view, now)
    }

    fn apply(&self, action: &Action, now: SystemTime, tx: &mut Transaction) {
        match action {
            Action::Assign { task, node, ports, generic_resources } => {
                let node = tx.node(node).cloned();
                let Some((mut task, node)) = pending_task::find(tx, task, INPUT_STATE).zip(node) else {
                    return;
                };
                if !accepts(tx.base(), &node, &task) {
                    return;
                }
                let owner = namespace_owner::of(tx.base(), &task)
                    .filter(|owner| owner.node.as_ref() == Some(&node.id));
                let owner = owner.map(|owner| owner.id.clone());
                if owner.is_some() != task.spec.namespace_owner().is_some()
                    || !volumes::record(tx, &task, &node)
                {
                    return;
                }
                task.namespace_owner = owner;
                task.node = Some(node.id.clone());
                task.generic_resources.clone_from(generic_resources);
                let configs = task.endpoint.iter_mut().flat_map(|endpoint| &mut endpoint.ports);
                for (config, port) in configs.filter(|config| config.published.is_none()).zip(ports) {
                    config.published = Some(*port);
                }
                task.status.state = TaskState::Assigned;
                task.status.message = "scheduler assigned task to node".into();
                task.status.clear_error();
                task.status.timestamp = now;
                tx.update(task);
            }
            Action::SetReason { task, cause, reason } => {
                pending_task::set_reason(tx, task, INPUT_STATE, *cause, reason);
            }
            // The volume may have been forgotten meanwhile.
            Action::Release { volume } => _ = edit::release(tx, volume),
        }
    }
}

fn accepts(view: &Tables, node: &Node, task: &Task) -> bool {
    availability::accepts_tasks(view, node) || volumes::draining_node(view, task) == Some(&node.id)
}

fn is_waiting(task: &Task) -> bool {
    pending_task::is_waiting(task, INPUT_STATE)
}

/// Returns whether the node may now take tasks that it could not take before, or refuses them for another reason.
fn node_matters(change: &Change) -> bool {
    let (Some(before), Some(after)) = versions(change, Object::as_node) else { return true };
    before.status.state != after.status.state
        || before.spec != after.spec
        || before.role != after.role
        || before.owes_inventory != after.owes_inventory
        || before.description != after.description
        || before.status.addr != after.status.addr
}

/// Returns whether the task now waits for a node, leaves room for another one, or shows that its node has its paths
/// or a copy of its data.
fn task_matters(change: &Change) -> bool {
    let has_node = |task: &Task| task.node.is_some() && !task.status.state.is_terminal();
    let is_live = |task: &Task| task.desired <= TaskState::Running;
    match versions(change, Object::as_task) {
        (before, Some(after)) if is_waiting(after) => !before.is_some_and(|before| is_waiting(before)),
        (Some(before), Some(after)) => {
            let has_started =
                before.status.state < TaskState::Running && after.status.state == TaskState::Running;
            (has_node(before) && !has_node(after))
                || (is_live(before) && !is_live(after))
                || (has_started && !after.spec.container.mounts.is_empty())
        }
        (Some(before), None) => has_node(before) || is_live(before),
        (None, _) => false,
    }
}
