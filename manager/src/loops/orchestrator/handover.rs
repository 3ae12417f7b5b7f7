//! Decides when a stop-first update stops a task that runs: only once its successor is prepared.
//!
//! Invariant: a task never waits for a successor that needs something that the task holds.

use proto::model::{Mount, Node, Service, Task, TaskSpec, TaskState};
use raft_store::Tables;

use super::large_update;
use crate::placement::filter::{waits_for_fewer_tasks, waits_for_path};
use crate::placement::{accepts_tasks, is_eligible};

/// Returns whether the successor of `old` is prepared while `old` keeps running.
pub(super) fn prepares_first(view: &Tables, service: &Service, old: &Task) -> bool {
    old.status.state == TaskState::Running
        && can_be_prepared_beside_another(view, &service.spec.task)
        && !large_update::must_stop_first(view, service, old)
}

/// Returns whether `old` still waits for `new`.
pub(super) fn waits_for(view: &Tables, service: &Service, old: &Task, new: &Task) -> bool {
    let is_preparing = new.desired == TaskState::Ready && new.status.state < TaskState::Ready;
    is_preparing && prepares_first(view, service, old) && !is_in_the_way(view, old, new)
}

/// The managers cannot see whether a plugin or a node's own network has room for a second task.
fn can_be_prepared_beside_another(view: &Tables, spec: &TaskSpec) -> bool {
    let mut drivers = spec.container.mounts.iter().filter_map(Mount::volume_driver);
    let is_node_local = |id| view.network(id).is_some_and(|network| network.spec.is_node_local());

    drivers.all(|driver| matches!(driver.name.as_str(), "" | "local"))
        && spec.networks.iter().all(|config| config.addresses.is_empty() && !is_node_local(&config.network))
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
            compete(old, new) && node.is_some_and(|node| could_take(view, node, &new.spec))
        }
        _ => false,
    }
}

fn compete(old: &Task, new: &Task) -> bool {
    let takes_room = |task: &Task| {
        let reservations = &task.spec.reservations;
        reservations.nano_cpus > 0 || reservations.memory_bytes > 0 || task.host_ports().next().is_some()
    };
    (takes_room(old) && takes_room(new))
        || !old.generic_resources.is_empty()
        || new.spec.placement.max_replicas > 0
        || waits_for_fewer_tasks(new)
}

/// Returns whether the node would suit the spec if it were empty.
fn could_take(view: &Tables, node: &Node, spec: &TaskSpec) -> bool {
    let is_large_enough = node.description.as_ref().is_some_and(|machine| {
        spec.reservations.nano_cpus <= machine.nano_cpus
            && spec.reservations.memory_bytes <= machine.memory_bytes
    });
    is_large_enough && accepts_tasks(view, node) && is_eligible(spec, node)
}
