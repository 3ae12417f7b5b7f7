//! Learns from the status of a task which volumes hold data, and which unnamed volumes and host paths its slot has.
//!
//! Invariant: a node names only paths. The volumes follow from its own tasks, so it cannot claim another one's data.

mod slot_copies;
mod writers;

use std::path::Path;

use proto::capabilities::Capability;
use proto::model::template::Context;
use proto::model::{
    CopyPurpose, KeptData, Mount, MountType, Node, SideCopy, Slot, SlotMount, Task, TaskState, TaskStatus,
    Volume, VolumeCopy, VolumeKind, clean_path, is_cache,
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

/// The status of a task that has a container.
#[derive(Clone, Copy)]
struct Report<'a> {
    view: &'a Tables,
    task: &'a Task,
    status: &'a TaskStatus,
    node: &'a Node,
}

impl Report<'_> {
    fn kept(&self) -> &[KeptData] {
        self.status.container.as_ref().map_or(&[], |container| &container.kept_data)
    }

    /// Fills in the placeholders as the node has done.
    fn expand(&self, text: &str) -> Option<String> {
        let description = self.node.description.as_ref()?;
        Context { task: self.task, node: &self.node.id, description }.expand("mount", text).ok()
    }

    /// Returns whether the mount holds nothing that would be missed.
    fn is_blank(&self, mount: &Mount) -> bool {
        let is_unwritten = || self.expand(&mount.target).is_some_and(|it| self.status.is_blank_at(&it));
        mount.affinity_label() != Some("required") && (is_cache(&mount.target) || is_unwritten())
    }

    /// Returns whether the task's mounts of a named volume say that it holds nothing.
    fn is_blank_by_name(&self, volume: &Volume) -> bool {
        let mounts = self.task.spec.container.mounts_of(MountType::Volume);
        let mut own =
            mounts.filter(|mount| self.expand(&mount.source).as_deref() == Some(volume.id.as_str()));
        volume.kind == VolumeKind::Named && own.all(|mount| self.is_blank(mount))
    }

    /// Like [`is_blank`](Self::is_blank), for the unnamed volume at this path.
    fn is_blank_at(&self, path: &str) -> bool {
        let container = &self.task.spec.container;
        let mount = container.mounts.iter().find(|mount| Path::new(&mount.target) == Path::new(path));
        let service = self.view.service(&self.task.service);
        let is_disposable = mount.is_some_and(Mount::is_disposable)
            || service.is_some_and(|service| service.spec.annotations.is_disposable());

        !container.has_project_files_at(path)
            && (is_disposable || is_cache(path) || self.status.is_blank_at(path))
    }
}

pub fn changes(view: &Tables, task: &Task, status: &TaskStatus) -> Vec<Volume> {
    // A task with a plugin's volume gets its container only when it may start.
    let first_state = if task.spec.has_volume_of_plugin() { TaskState::Starting } else { TaskState::Ready };
    let has_container = match status.state {
        TaskState::Ready | TaskState::Shutdown | TaskState::Failed if status.container.is_none() => false,
        state => (first_state..=TaskState::Failed).contains(&state),
    };
    let has_mounts = !task.spec.container.mounts.is_empty() || status.keeps_data();
    if !has_container || !has_mounts || task.status.state.is_terminal() {
        return Vec::new();
    }
    // The copies of a node that has left may have passed to its successor.
    let node = task.node.as_ref().and_then(|id| view.node(id)).filter(|node| !node.has_left());
    let Some(node) = node else { return Vec::new() };
    let report = Report { view, task, status, node };

    let mounted = affinity::of(view, task).into_iter().filter(|claim| claim.is_mounted);
    let mounted = mounted.filter_map(|claim| view.volumes().get(&claim.name));
    let mut changed = Vec::from_iter(mounted.filter_map(|volume| of_placed(&report, volume)));
    if edit::is_supported(view) {
        changed.extend(report.kept().iter().filter_map(|data| of_slot(&report, data)));
        changed.extend(slot_copies::changes(&report));
        changed.iter_mut().for_each(|volume| writers::note(&report, volume));
    }

    changed.retain(|volume| view.volumes().get(&volume.id).is_none_or(|stored| **stored != *volume));
    changed.sort_by(|a, b| a.id.cmp(&b.id));
    changed.dedup_by(|a, b| a.id == b.id);
    changed
}

/// Returns the volume without what removed services have left of it and nobody would miss, if that changes it.
pub fn without_leftovers(view: &Tables, volume: &Volume) -> Option<Volume> {
    let VolumeKind::Unnamed(mount) = &volume.kind else {
        return slot_copies::without_leftovers(view, volume);
    };
    let is_left_over = volume.owner.is_none()
        && view.services().by_name(&mount.service).is_none()
        && !volume.holds_data()
        && volume.former.is_empty()
        && !edit::uses_copies(volume);
    is_left_over.then(|| Volume::new(volume.id.clone(), volume.kind.clone()))
}

/// Several services may share the volume, so it is blank only until one of them reports data.
fn of_placed(report: &Report<'_>, volume: &Volume) -> Option<Volume> {
    let node = report.node;
    if volume.node() == Some(&node.id) {
        let was_blank = !volume.holds_data();
        let is_blank = was_blank && report.is_blank_by_name(volume);
        return is_proven_by(report.task, volume).then(|| found_on(volume.clone(), node, is_blank));
    }

    // The task was cut off before it wrote its first file, and its successor has moved on.
    let has_written = report.node.can(Capability::SafeData)
        && report.status.state > TaskState::Starting
        && volume.kind == VolumeKind::Named
        && !report.is_blank_by_name(volume);
    let is_left_behind = has_written && volume.current.is_some() && !edit::uses_copies(volume);
    is_left_behind.then(|| left_on(volume.clone(), node))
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

fn found_on(mut volume: Volume, node: &Node, is_blank: bool) -> Volume {
    if !volume.has_data_on(&node.id) || volume.current.as_ref().is_some_and(|copy| copy.disk != node.disk()) {
        volume.find_on(node);
    }
    volume.current.iter_mut().for_each(|copy| copy.is_blank = is_blank);
    volume
}

fn left_on(mut volume: Volume, node: &Node) -> Volume {
    // A restore or a promotion has accounted for that data already.
    let is_set_aside = |copy: &SideCopy| copy.purpose == CopyPurpose::Diverged && *copy.node() == node.id;
    if volume.copies().all(|copy| copy.node != node.id) && !volume.side_copies.iter().any(is_set_aside) {
        volume.former.push(VolumeCopy { has_data: true, ..VolumeCopy::on(node) });
    }
    volume
}

fn of_slot(report: &Report<'_>, data: &KeptData) -> Option<Volume> {
    let Report { view, task, status, node } = *report;
    let service = &task.service_annotations;
    if service.is_one_off() || task.service.is_sandboxed() {
        return None;
    }

    let stack = service.stack();
    let mount = |path| SlotMount { service: service.name.clone(), slot: task.slot, path: clean_path(path) };
    let (id, kind, is_blank) = match data {
        KeptData::UnnamedVolume(path) => {
            (mount(path).volume_name(), VolumeKind::Unnamed(mount(path)), report.is_blank_at(path))
        }
        KeptData::HostPath(path) if is_path_of_slot(view, task, stack?, path) => {
            (mount(path).host_path_name(), VolumeKind::SlotPath(mount(path)), false)
        }
        KeptData::HostPath(_) => return None,
    };
    let is_live = task.desired <= TaskState::Running;

    let volume = match view.volumes().get(&id) {
        // `stack rm --volumes` has left only this record, for a side copy on a node that is down.
        Some(stored) if stored.kind == kind && stored.owner.is_none() && !stored.has_data() && is_live => {
            Volume { owner: stack.map(Into::into), ..Volume::clone(stored) }
        }
        Some(stored) if stored.kind == kind => Volume::clone(stored),
        // The service had mounted the volume by its name, at another path.
        Some(stored) if stored.kind == VolumeKind::Named && stored.owner == stack.map(Into::into) => {
            Volume { kind, ..Volume::clone(stored) }
        }
        None if (is_live || !is_blank)
            && view.volumes().by_slot(&service.name, task.slot).count() < MAX_OF_SLOT =>
        {
            Volume { owner: stack.map(Into::into), ..Volume::new(id, kind) }
        }
        _ => return None,
    };
    // Each node has its own volume of a global service.
    if task.slot == Slot(0) {
        return Some(volume);
    }

    // A copy that the user has released under a running task stays released.
    let is_starting = is_live && task.status.state < TaskState::Running;
    let is_first = volume.current.is_none() && (volume.epoch == 0 || is_starting);
    if is_first || volume.node() == Some(&node.id) {
        // A task that is only prepared has not seen the last writes of its predecessor.
        let is_blank = is_blank && (!volume.holds_data() || status.state == TaskState::Running);
        return Some(found_on(volume, node, is_blank));
    }
    Some(if is_blank { volume } else { left_on(volume, node) })
}

/// Returns whether the task writes to this path, and no deploy has placed the path for the whole stack. The paths of other
/// services have `slot_copies`.
fn is_path_of_slot(view: &Tables, task: &Task, stack: &str, path: &str) -> bool {
    let mut mounted = affinity::host_paths(&task.service_annotations, &task.spec);
    task.slot != Slot(0)
        && view.stacks().by_name(stack).is_some()
        && mounted.any(|(own, mount)| Path::new(own) == Path::new(path) && !mount.read_only)
        && affinity::stack_paths_around(view, stack, path).next().is_none()
}
