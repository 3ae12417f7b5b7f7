//! Decides what operations on volumes mean for tasks: a hold stops them, and a drain lets them stay until
//! their volumes have moved.
//!
//! Invariant: no task gets a node while one of its volumes is held.

use std::collections::BTreeSet;
use std::path::Path;

use proto::model::template::Context;
use proto::model::{
    Node, NodeId, NodeState, OperationKind, OperationState, Task, TaskState, Volume, VolumeName,
    VolumeOperation,
};
use raft_store::{Tables, Transaction};

use super::{affinity, disks, edit};

/// The stored volumes that the task needs. It may mount one without following it, as a global service does.
pub fn volumes_of<'a>(view: &'a Tables, task: &Task) -> Vec<&'a Volume> {
    if view.volumes().is_empty() {
        return Vec::new();
    }
    let stored = |name: VolumeName| view.volumes().get(&name).map(|volume| &**volume);
    let claimed = affinity::of(view, task).into_iter().map(|claim| claim.name).filter_map(stored);

    let named = task.spec.container.mounts.iter().map(|mount| VolumeName::from(mount.source.as_str()));
    let paths = affinity::stack_paths_of(view, &task.service_annotations, &task.spec).map(|it| it.id.clone());
    let may_meet = |volume: &&Volume| task.node.is_none() || task.node.as_ref() == volume.node();
    let unfollowed = named.chain(paths).filter_map(stored).chain(per_node_volumes_of(view, task));
    claimed.chain(unfollowed.filter(may_meet)).collect()
}

/// Only those in an operation count, since nothing else about them concerns a task.
fn per_node_volumes_of<'a>(view: &'a Tables, task: &Task) -> Vec<&'a Volume> {
    let names = view.volume_operations().unfinished().flat_map(|operation| &operation.volumes);
    let volumes = names.filter(|name| name.is_per_node()).filter_map(|name| view.volumes().get(name));
    volumes.map(|volume| &**volume).filter(|volume| mounts_per_node(view, task, volume)).collect()
}

fn mounts_per_node(view: &Tables, task: &Task, volume: &Volume) -> bool {
    let name = volume.id.local_name();
    let Some(node) = disks::node_of(view, volume) else { return false };
    let Some(description) = &node.description else { return false };

    let context = Context { task, node: &node.id, description };
    let is_mounted = task.spec.container.mounts.iter().any(|mount| match mount.host_path() {
        // A monitor that only reads the whole machine need not stop.
        Some(own) if mount.read_only => {
            volume.kind.host_path().is_some_and(|path| Path::new(own).starts_with(path))
        }
        Some(own) => volume.kind.host_path().is_some_and(|path| affinity::overlap(own, path)),
        None => context.expand("source", &mount.source).is_ok_and(|source| source == name),
    });
    // The image may ask for an unnamed volume, whose name begins with its slot.
    is_mounted || name.starts_with(&format!("{}.{}-", task.service_annotations.name, task.slot.0))
}

/// Returns a held volume of the task, and the operation that holds it.
pub fn holder<'a>(view: &'a Tables, task: &Task) -> Option<(&'a Volume, &'a VolumeOperation)> {
    if !view.volume_operations().has_unfinished() {
        return None;
    }
    let with_holder =
        |volume: &'a Volume| Some((volume, &**view.volume_operations().get(volume.hold.as_ref()?)?));
    volumes_of(view, task).into_iter().find_map(with_holder)
}

/// The phrase completes "waits …".
pub fn wait_phrase(view: &Tables, task: &Task) -> Option<String> {
    let (volume, operation) = holder(view, task).filter(|_| task.status.state < TaskState::Assigned)?;
    Some(format!("for the {} of volume {}", operation.kind.name(), volume.id))
}

/// The nodes on which tasks may use the volume. A release leaves its running tasks where they are.
pub fn nodes_in_use<'a>(view: &'a Tables, volume: &'a Volume) -> Vec<&'a NodeId> {
    if let Some(node) = volume.node() {
        return vec![node];
    }
    let mounting = view.tasks().by_volume(volume.id.as_str()).filter_map(|task| task.node.as_ref());
    let nodes = volume.former.iter().map(|copy| &copy.node).chain(mounting);
    nodes.filter(|id| view.node(id).is_some_and(|node| node.status.state == NodeState::Ready)).collect()
}

/// The tasks that use one of the volumes, and have not ended.
pub fn users<'a>(view: &'a Tables, names: &[VolumeName]) -> Vec<&'a Task> {
    let volumes = names.iter().filter_map(|name| view.volumes().get(name));
    let nodes = BTreeSet::from_iter(volumes.flat_map(|volume| nodes_in_use(view, volume)));
    let tasks = nodes.into_iter().flat_map(|node| view.tasks().by_node(node)).map(|task| &**task);
    let has_volume = |task: &Task| volumes_of(view, task).iter().any(|volume| names.contains(&volume.id));
    tasks.filter(|task| task.is_placed() && has_volume(task)).collect()
}

/// A job that is interrupted would run a second time, so a hold lets it finish.
pub fn is_running_job(task: &Task) -> bool {
    task.job_iteration > 0 && task.desired == TaskState::Running
}

/// Marks the volumes, and tells their tasks to stop.
pub fn impose(tx: &mut Transaction, operation: &VolumeOperation) {
    for name in &operation.volumes {
        edit::change(tx, name, |volume| volume.hold = Some(operation.id.clone()));
    }

    let must_stop = |task: &&Task| task.desired <= TaskState::Running && !is_running_job(task);
    for task in Vec::from_iter(users(tx, &operation.volumes).into_iter().filter(must_stop).cloned()) {
        tx.update(Task { desired: TaskState::Shutdown, ..task });
    }
}

pub fn lift(tx: &mut Transaction, operation: &VolumeOperation) {
    for name in &operation.volumes {
        // The operation may be imposing the hold at this very moment.
        tx.expect_unchanged(name);
        edit::change(tx, name, |volume| _ = volume.hold.take_if(|holder| *holder == operation.id));
    }
}

pub fn is_imposed(view: &Tables, operation: &VolumeOperation) -> bool {
    let holder = |name| view.volumes().get(name).and_then(|volume| volume.hold.as_ref());
    operation.volumes.iter().all(|name| holder(name) == Some(&operation.id))
}

/// Returns whether a move is about to take the volume from a node that is up, so that no task may leave it
/// behind.
pub fn awaits_move(view: &Tables, name: &VolumeName) -> bool {
    let is_pending_move = |operation: &VolumeOperation| {
        matches!(operation.kind, OperationKind::Move(_)) && operation.state != OperationState::Switched
    };
    let node = || disks::node_of(view, view.volumes().get(name)?);

    view.volume_operations().by_volume(name).any(|operation| is_pending_move(operation))
        && node().is_some_and(|node| node.status.state != NodeState::Down)
}

/// The drained node on which the task may still run, because its volumes have not left yet.
pub fn draining_node<'a>(view: &'a Tables, task: &Task) -> Option<&'a Node> {
    if !view.volume_operations().has_unfinished() || task.job_iteration > 0 {
        return None;
    }

    affinity::of(view, task).iter().find_map(|claim| {
        let node = disks::node_of(view, view.volumes().get(&claim.name)?)?;
        let mut operations = view.volume_operations().by_volume(&claim.name);
        let is_draining = operations.any(|operation| operation.drained_node() == Some(&node.id));
        (is_draining && !node.is_shutting_down()).then_some(node)
    })
}
