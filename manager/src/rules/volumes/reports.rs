//! Learns from the status of a task which volumes hold data, and which unnamed volumes and host paths its slot has.
//!
//! Invariant: a node names only paths. The volumes follow from its own tasks, so it cannot claim another one's data.

use std::path::Path;

use proto::model::{
    KeptData, Node, Slot, SlotMount, Task, TaskState, TaskStatus, Volume, VolumeCopy, VolumeKind, clean_path,
};
use raft_store::{Tables, Transaction};

use super::{affinity, edit};

/// The most unnamed volumes and host paths of one slot.
pub const MAX_OF_SLOT: usize = 64;

/// Writes what `status` adds to the volumes.
pub fn record(tx: &mut Transaction, task: &Task, status: &TaskStatus) {
    // Reading a transaction's own writes is expensive, and nearly no report adds anything.
    if changes(tx.base(), task, status).is_empty() {
        return;
    }
    for volume in changes(tx, task, status) {
        edit::save(tx, volume);
    }
}

pub fn changes(view: &Tables, task: &Task, status: &TaskStatus) -> Vec<Volume> {
    // A task with a plugin's volume gets its container only when it may start.
    let first_state = if task.spec.has_volume_of_plugin() { TaskState::Starting } else { TaskState::Ready };
    let has_container = (first_state..=TaskState::Complete).contains(&status.state)
        || (status.state == TaskState::Failed && status.container.is_some());
    if !has_container || task.status.state.is_terminal() {
        return Vec::new();
    }

    let mounted = affinity::of(view, task).into_iter().filter(|claim| claim.is_mounted);
    let mounted = Vec::from_iter(mounted.filter_map(|claim| view.volumes().get(&claim.name)));
    let kept = status.container.as_ref().map_or(&[][..], |container| &container.kept_data);
    if mounted.is_empty() && kept.is_empty() {
        return Vec::new();
    }
    // The copies of a node that has left may have passed to its successor.
    let node = task.node.as_ref().and_then(|id| view.node(id)).filter(|node| !node.has_left());
    let Some(node) = node else { return Vec::new() };

    let mut changed = Vec::new();
    for volume in mounted.into_iter().filter(|volume| volume.node() == Some(&node.id)) {
        if is_proven_by(task, volume) {
            changed.push(found_on(Volume::clone(volume), node));
        }
    }
    if !kept.is_empty() && edit::is_supported(view) {
        changed.extend(kept.iter().filter_map(|data| of_slot(view, task, node, data)));
    }
    changed.retain(|volume| view.volumes().get(&volume.id).is_none_or(|stored| **stored != *volume));
    changed.sort_by(|a, b| a.id.cmp(&b.id));
    changed.dedup_by(|a, b| a.id == b.id);
    changed
}

/// Returns whether the volume must exist, since the task has a container.
fn is_proven_by(task: &Task, volume: &Volume) -> bool {
    match &volume.kind {
        VolumeKind::Named | VolumeKind::ProjectFolder { .. } => true,
        // Only the node knows whether the image still asks for it.
        VolumeKind::Unnamed(_) => affinity::has_mount(task, &volume.id),
        // A mount of the folder above it proves nothing.
        VolumeKind::HostPath { path, .. } | VolumeKind::SlotPath(SlotMount { path, .. }) => {
            let mut mounted = task.spec.container.mounts.iter().filter_map(|mount| mount.host_path());
            mounted.any(|own| Path::new(own).starts_with(path))
        }
    }
}

fn found_on(mut volume: Volume, node: &Node) -> Volume {
    if !volume.has_data_on(&node.id) || volume.current.as_ref().is_some_and(|copy| copy.disk != node.disk()) {
        volume.find_on(node);
    }
    volume
}

fn of_slot(view: &Tables, task: &Task, node: &Node, data: &KeptData) -> Option<Volume> {
    let service = &task.service_annotations;
    let stack = service.stack().filter(|_| !service.is_one_off())?;
    let mount = |path| SlotMount { service: service.name.clone(), slot: task.slot, path: clean_path(path) };
    let (id, kind) = match data {
        KeptData::UnnamedVolume(path) => (mount(path).volume_name(), VolumeKind::Unnamed(mount(path))),
        KeptData::HostPath(path) if is_path_of_slot(view, task, stack, path) => {
            (mount(path).host_path_name(), VolumeKind::SlotPath(mount(path)))
        }
        KeptData::HostPath(_) => return None,
    };

    let mut volume = match view.volumes().get(&id) {
        Some(stored) if stored.kind == kind => Volume::clone(stored),
        // The project had mounted the volume by its name, at another path.
        Some(stored) if stored.kind == VolumeKind::Named && stored.is_owned_by(stack) => {
            Volume { kind, ..Volume::clone(stored) }
        }
        None if view.volumes().by_slot(&service.name, task.slot).count() < MAX_OF_SLOT => {
            Volume { owner: Some(stack.into()), ..Volume::new(id, kind) }
        }
        _ => return None,
    };
    // Each node has its own volume of a global service.
    if task.slot == Slot(0) {
        return Some(volume);
    }
    let is_first = volume.current.is_none() && (volume.epoch == 0 || task.desired <= TaskState::Running);
    if is_first || volume.node() == Some(&node.id) {
        return Some(found_on(volume, node));
    }
    if volume.copies().all(|copy| copy.node != node.id) {
        volume.former.push(VolumeCopy { has_data: true, ..VolumeCopy::on(node) });
    }
    Some(volume)
}

/// Returns whether the task writes to this path, and no deploy has placed the path for the whole stack. The stacks of Docker's
/// client keep Docker's behaviour.
fn is_path_of_slot(view: &Tables, task: &Task, stack: &str, path: &str) -> bool {
    let mut mounted = affinity::host_paths(&task.service_annotations, &task.spec);
    task.slot != Slot(0)
        && view.stacks().by_name(stack).is_some()
        && mounted.any(|(own, mount)| Path::new(own) == Path::new(path) && !mount.read_only)
        && affinity::stack_paths_around(view, stack, path).next().is_none()
}
