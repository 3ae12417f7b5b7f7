//! Finds the data that no placement describes, because each node has its own, such as the volumes of global services and
//! containers. Backups record it under the name `NAME@NODE`, so that operations can treat it like any other volume.
//!
//! Invariant: no task follows such a record, and its data never leaves its node.

use proto::model::template::Context;
use proto::model::{
    BackupPart, KeptData, Mount, MountType, Node, NodeId, NodeState, Service, SlotMount, Task, TaskState,
    Volume, VolumeKind, VolumeName, clean_path, is_cache,
};
use raft_store::{Tables, Transaction};

use super::group;
use crate::rules::volumes::{affinity, disks, edit};

/// Something that a task writes to, and that is in no group.
pub struct Mounted<'a> {
    pub node: &'a NodeId,
    /// The name of a volume, or a host path.
    pub name: VolumeName,
    pub storage: Storage,
    /// The task is meant to run, and has written something that would be missed.
    pub holds_data: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// A folder of the task's node.
    Node,
    /// A file server, a device, or a plugin that serves all nodes.
    OutOfReach,
    /// It has the affinity `none`.
    Disposable,
}

/// Includes the tasks that have ended, whose data is still on their nodes.
pub fn of_service<'a>(view: &'a Tables, service: &Service) -> impl Iterator<Item = Mounted<'a>> {
    let tasks = view.tasks().by_service(&service.id).filter(|task| task.status.container.is_some());
    let mounts = &service.spec.task.container.mounts;
    let relevant = tasks.filter(move |task| is_live(task) || task.spec.container.mounts == *mounts);
    relevant.flat_map(move |task| of_task(view, task))
}

fn is_live(task: &Task) -> bool {
    task.is_placed() && task.desired <= TaskState::Running
}

fn of_task<'a>(view: &'a Tables, task: &'a Task) -> Vec<Mounted<'a>> {
    let mounts = &task.spec.container.mounts;
    if mounts.is_empty() && !task.status.keeps_data() {
        return Vec::new();
    }
    let Some(node) = task.node.as_ref().and_then(|id| view.node(id)) else { return Vec::new() };

    let writable = mounts.iter().filter(|mount| !mount.read_only && !mount.is_volume_in_memory());
    let named = writable.filter_map(|mount| Some((name_of(task, node, mount)?, mount.target.as_str())));
    let unnamed = kept_data(task).filter_map(|data| match data {
        KeptData::UnnamedVolume(path) if !task.spec.container.has_project_files_at(path) => {
            let service = task.service_annotations.name.clone();
            Some((SlotMount { service, slot: task.slot, path: path.clone() }.volume_name(), path.as_str()))
        }
        KeptData::UnnamedVolume(_) | KeptData::HostPath(_) => None,
    });

    let describe = |(name, target): (VolumeName, &str)| {
        let storage = storage_of(task, node, target);
        let is_missed =
            storage != Storage::Disposable && !is_cache(target) && !task.status.is_blank_at(target);
        Mounted { node: &node.id, name, storage, holds_data: is_live(task) && is_missed }
    };
    named.chain(unnamed).filter(|(name, _)| !is_in_group(view, task, node, name)).map(describe).collect()
}

fn kept_data(task: &Task) -> impl Iterator<Item = &KeptData> {
    task.status.container.iter().flat_map(|container| &container.kept_data)
}

/// Returns `None` for an unnamed volume, and for a path that belongs to the system.
fn name_of(task: &Task, node: &Node, mount: &Mount) -> Option<VolumeName> {
    if let Some(path) = mount.host_path().map(clean_path) {
        let is_on_disk = kept_data(task).any(|data| matches!(data, KeptData::HostPath(own) if *own == path));
        return (is_on_disk || task.status.is_shared_at(&mount.target)).then(|| path.into());
    }
    if mount.kind != MountType::Volume || mount.source.is_empty() {
        return None;
    }

    let context = Context { task, node: &node.id, description: node.description.as_ref()? };
    Some(context.expand("source", &mount.source).ok()?.into())
}

fn storage_of(task: &Task, node: &Node, target: &str) -> Storage {
    let mount = task.spec.container.mounts.iter().find(|mount| mount.target == target);
    let is_named = mount.is_some_and(|mount| mount.kind == MountType::Volume && !mount.source.is_empty());
    if mount.is_some_and(Mount::is_disposable) || (!is_named && task.service_annotations.is_disposable()) {
        return Storage::Disposable;
    }

    let is_folder = |mount: &Mount| {
        mount.is_on_disk_of_node()
            || mount.host_path().is_some()
            || mount.volume_driver().is_some_and(|driver| node.has_local_plugin(&driver.name))
    };
    if mount.is_none_or(is_folder) && !task.status.is_shared_at(target) {
        Storage::Node
    } else {
        Storage::OutOfReach
    }
}

fn is_in_group(view: &Tables, task: &Task, node: &Node, name: &VolumeName) -> bool {
    // The data may have moved since the task has ended.
    let is_here = |volume: &Volume| {
        volume.node().is_some_and(|own| *own == node.id || !is_live(task)) && group::is_folder(volume)
    };
    if !name.as_str().starts_with('/') {
        return view.volumes().get(name).is_some_and(|volume| is_here(volume));
    }

    let claimed = affinity::of(view, task).into_iter().filter_map(|claim| view.volumes().get(&claim.name));
    let of_stack = affinity::stack_paths_of(view, &task.service_annotations, &task.spec);
    let mut paths = claimed.map(|volume| &**volume).chain(of_stack).filter(|volume| is_here(volume));
    paths.any(|volume| volume.kind.host_path().is_some_and(|path| affinity::overlap(path, name.as_str())))
}

/// Returns whether the user does without protection for this volume, or for its name on all nodes.
pub fn is_excluded(view: &Tables, name: &VolumeName) -> bool {
    let says_so = |name: &VolumeName| view.volumes().get(name).is_some_and(|volume| volume.is_excluded);
    says_so(name) || (name.is_per_node() && says_so(&name.local_name().into()))
}

/// The name of the record for the node's data. A node that has been renamed keeps its records.
pub fn record_name(view: &Tables, name: &str, node: &Node) -> VolumeName {
    let mut own = view.volumes().by_node(&node.id).map(|volume| &volume.id);
    if let Some(known) = own.find(|id| id.is_per_node() && id.local_name() == name) {
        return known.clone();
    }

    let name = VolumeName::from(name);
    let by_name = name.on_node(node.name());
    let namesake = view.volumes().get(&by_name).and_then(|volume| disks::node_of(view, volume));
    if namesake.is_some_and(|other| other.id != node.id && other.status.state != NodeState::Down) {
        return name.on_node(node.id.as_str());
    }
    by_name
}

/// Returns whether a plugin or the options of a volume have chosen the part's folder, which may differ on another node.
pub fn is_bound_to_node(part: &BackupPart) -> bool {
    part.kind.host_path().is_some_and(|path| path != part.volume.local_name())
}

/// Records that the node has the data, at `path` if that is outside of its directory of volumes.
pub fn record(tx: &mut Transaction, id: &VolumeName, path: Option<&str>, node: &Node) {
    let kind =
        path.map_or(VolumeKind::Named, |path| VolumeKind::HostPath { path: path.into(), project_path: None });
    let stored = tx.volumes().get(id).map(|stored| Volume::clone(stored));
    let mut volume = Volume { kind, ..stored.unwrap_or_else(|| Volume::new(id.clone(), VolumeKind::Named)) };

    // A lost node with the same name has had other data.
    volume.current.take_if(|copy| copy.node != node.id);
    volume.find_on(node);
    edit::save(tx, volume);
}

/// Drops the record of data that is gone. An exclusion stays, for the next data of that name.
pub fn forget(tx: &mut Transaction, id: &VolumeName) {
    if tx.volumes().get(id).is_some_and(|volume| volume.is_excluded) {
        edit::change(tx, id, |volume| volume.current = None);
    } else {
        edit::forget(tx, id);
    }
}

pub fn records(view: &Tables) -> impl Iterator<Item = &Volume> {
    view.volumes()
        .iter()
        .map(|volume| &**volume)
        .filter(|volume| volume.id.is_per_node() && volume.has_data())
}
