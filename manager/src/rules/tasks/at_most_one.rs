//! Holds back the replacement of a task until that task has surely ended. That holds for services that ask for it, and
//! for a single replica that writes to shared storage, unless its update order lets two tasks overlap.
//!
//! A node that is down may only be cut off, and its tasks may still write to shared storage. So only two things prove an
//! end: the node reports it, or the user removes the node. No time limit applies.
//!
//! Invariant: in a slot of such a service, no task is told to run while another one may run.

use proto::model::{Mode, Node, NodeState, Service, Task, TaskState, UpdateOrder};
use raft_store::Tables;

use crate::rules::tasks::slot::SlotTasks;

/// Returns whether no second task may run beside some task of the service.
pub(crate) fn applies(view: &Tables, service: &Service) -> bool {
    let mut tasks = view.tasks().by_service(&service.id);
    service.spec.at_most_one || (is_single(service) && tasks.any(|task| must_run_alone(view, service, task)))
}

/// Returns whether the next task of the slot must not start yet.
pub(crate) fn holds_back(view: &Tables, service: &Service, slot: &SlotTasks<'_>) -> bool {
    slot.tasks.iter().any(|task| must_run_alone(view, service, task))
}

/// Says why the slot waits for a node that does not answer, and what to do. The phrase completes "waits …".
pub(crate) fn wait_phrase(view: &Tables, service: &Service, slot: &SlotTasks<'_>) -> Option<String> {
    let node = lost_node(view, service, slot)?.hostname();
    Some(format!(
        "for node {node}, which is down and may still run the previous task (at-most-one): bring the node back, or make \
         sure that it is off and run \"swarmctl node rm {node}\""
    ))
}

/// Returns whether the task must stay unfinished while its node is down, because a replacement would start otherwise.
pub(crate) fn needs_proof_of_end(view: &Tables, task: &Task) -> bool {
    view.service(&task.service).is_some_and(|service| must_run_alone(view, service, task))
}

fn lost_node<'a>(view: &'a Tables, service: &Service, slot: &SlotTasks<'_>) -> Option<&'a Node> {
    let unfinished = slot.tasks.iter().filter(|task| must_run_alone(view, service, task));
    let mut nodes = unfinished.filter_map(|task| view.node(task.node.as_ref()?));
    nodes.find(|node| node.status.state == NodeState::Down).map(|node| &**node)
}

fn must_run_alone(view: &Tables, service: &Service, task: &Task) -> bool {
    (service.spec.at_most_one || (is_single(service) && task.writes_to_shared_storage()))
        && may_run(view, task)
}

fn is_single(service: &Service) -> bool {
    let spec = &service.spec;
    spec.mode == Mode::Replicated { replicas: 1 }
        && spec.autoscale.is_none()
        && spec.update.order == UpdateOrder::StopFirst
}

fn may_run(view: &Tables, task: &Task) -> bool {
    let is_node_removed = task.node.as_ref().is_some_and(|node| view.node(node).is_none());
    if task.status.state.is_terminal() || is_node_removed {
        return false;
    }

    // The scheduler may be assigning a task that shall run at this very moment.
    task.desired == TaskState::Running || (task.desired > TaskState::Running && task.is_placed())
}
