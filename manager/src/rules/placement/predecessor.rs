//! Finds the task that a new task replaces, and decides whether the new task may be placed in its room.
//!
//! Invariant: two tasks share room only if the orchestrator stops the old one before it starts the new one.

use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{Slot, Task, TaskState, UpdateOrder};
use raft_store::Tables;

/// The placed task in the slot of `successor`, while `successor` is held back.
pub fn of<'a>(view: &'a Tables, successor: &Task) -> Option<&'a Task> {
    if successor.desired != TaskState::Ready {
        return None;
    }

    let is_predecessor = |task: &&Arc<Task>| {
        task.service == successor.service && task.desired == TaskState::Running && task.is_placed()
    };
    let found = match successor.slot {
        Slot(0) => view.tasks().by_node(successor.node.as_ref()?).find(is_predecessor),
        slot => view.tasks().by_slot(&successor.service, slot).find(is_predecessor),
    };
    found.map(Arc::as_ref)
}

/// The predecessor whose ports, reservations and place among the replicas `successor` may be given.
pub fn sharing_room_with<'a>(view: &'a Tables, successor: &Task) -> Option<&'a Task> {
    let old = of(view, successor)?;
    let service = view.service(&successor.service)?;

    let is_replaced = successor.is_current_for(service) && !old.is_current_for(service);
    let stops_first = service.update_config().order == UpdateOrder::StopFirst || old.has_unnamed_volume();
    (is_replaced && stops_first && !blocks_ports(view, old, successor)).then_some(old)
}

/// Returns whether the node of `old` would take the host ports of `new` as soon as it prepares that task.
pub fn blocks_ports(view: &Tables, old: &Task, new: &Task) -> bool {
    old.host_ports().next().is_some() && new.host_ports().next().is_some() && node_lacks_handover(view, old)
}

pub fn node_lacks_handover(view: &Tables, task: &Task) -> bool {
    let node = task.node.as_ref().and_then(|id| view.node(id));
    node.is_some_and(|node| !node.can(Capability::Handover))
}
