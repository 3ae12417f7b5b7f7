//! Decides when a stop-first update stops a task that runs: only once its successor is prepared.
//!
//! The scheduler lets the successor share the task's room, and the node prepares it without taking ports or
//! volumes. Addresses cannot be shared, and not every node has that capability.
//!
//! Invariant: a task never waits for a successor that cannot get ready while the task runs.

use proto::model::{NetworkMode, Node, Service, Slot, Task, TaskSpec, TaskState, UpdateOrder};
use raft_store::Tables;

use super::large_update;
use crate::rules::availability::accepts_tasks;
use crate::rules::placement::filter::waits_for_path;
use crate::rules::placement::is_eligible;
use crate::rules::placement::predecessor::{blocks_ports, node_lacks_handover};

/// Returns whether the successor of `old` is prepared while `old` keeps running.
pub(super) fn prepares_first(view: &Tables, service: &Service, old: &Task) -> bool {
    old.status.state == TaskState::Running
        && service.spec.task.networks.iter().all(|config| config.addresses.is_empty())
        && can_prepare_on_node_of(view, &service.spec.task, old)
        && !may_listen_on_new_ports(service, old)
        && !large_update::must_stop_first(view, service, old)
        && !must_leave_blank_mount(view, service, old)
}

/// The task may write its first file when it stops, so its successor gets another node only after that.
fn must_leave_blank_mount(view: &Tables, service: &Service, old: &Task) -> bool {
    let suits = |node: &Node| could_take(view, node, &service.spec.task);
    old.has_blank_mount()
        && old.slot != Slot(0)
        && old.node.as_ref().and_then(|id| view.node(id)).is_some_and(|node| !suits(node))
        && view.nodes().iter().any(|node| suits(node))
}

/// Returns whether `old` still waits for `new`.
pub(super) fn waits_for(view: &Tables, service: &Service, old: &Task, new: &Task) -> bool {
    let is_preparing = new.desired == TaskState::Ready && new.status.state < TaskState::Ready;
    is_preparing
        && prepares_first(view, service, old)
        && can_prepare_on_node_of(view, &new.spec, new)
        && !is_in_the_way(view, old, new)
}

/// Returns whether `new` may have been created for the other update order, and must be created again.
pub(super) fn has_wrong_order(service: &Service, old: &Task, new: &Task) -> bool {
    if new.spec_version == service.spec_version || old.status.state != TaskState::Running {
        return false;
    }

    match service.update_config().order {
        // It may share the room of `old`, and then cannot run beside it.
        UpdateOrder::StartFirst => new.desired == TaskState::Ready && new.node == old.node,
        // It cannot be held back any more, so `old` would have to stop at once.
        UpdateOrder::StopFirst => new.desired == TaskState::Running && !new.is_placed(),
    }
}

/// The managers cannot see whether a plugin or a node's own network has room for a second task.
fn can_prepare_on_node_of(view: &Tables, spec: &TaskSpec, task: &Task) -> bool {
    let is_node_local = |id| view.networks().get(id).is_some_and(|network| network.spec.is_node_local());
    let is_exclusive =
        spec.has_volume_of_plugin() || spec.networks.iter().any(|config| is_node_local(&config.network));

    !(is_exclusive && node_lacks_handover(view, task))
}

/// A node rejects a task whose host port has a listener, which may be `old` in the network `host`.
fn may_listen_on_new_ports(service: &Service, old: &Task) -> bool {
    old.spec.network_mode == NetworkMode::Host
        && service.spec.task.network_mode == NetworkMode::Attached
        && service.endpoint.host_ports().next().is_some()
}

/// Returns whether `new` lacks an address or a node, and may get it when `old` has stopped.
fn is_in_the_way(view: &Tables, old: &Task, new: &Task) -> bool {
    if new.status.err.is_empty() || waits_for_path(new) {
        return false;
    }

    match new.status.state {
        TaskState::New => !old.attachments.is_empty(),
        TaskState::Pending => {
            let node = old.node.as_ref().and_then(|id| view.node(id));
            blocks_ports(view, old, new) && node.is_some_and(|node| could_take(view, node, &new.spec))
        }
        _ => false,
    }
}

/// Returns whether the node would suit the spec if it were empty.
fn could_take(view: &Tables, node: &Node, spec: &TaskSpec) -> bool {
    let is_large_enough = node.description.as_ref().is_some_and(|machine| {
        spec.reservations.nano_cpus <= machine.nano_cpus
            && spec.reservations.memory_bytes <= machine.memory_bytes
    });
    is_large_enough && accepts_tasks(view, node) && is_eligible(view, spec, node)
}
