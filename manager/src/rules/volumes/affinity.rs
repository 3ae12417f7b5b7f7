//! Decides which volumes of a task have a placement, which brings later tasks with that volume to the same node.
//!
//! `slot_copies` does that for each replica where a name has no placement. See `docs/internals/volumes.md`.

pub mod slot_copies;

use std::path::Path;

use proto::model::template::Context;
use proto::model::{
    Annotations, Mount, MountType, NodeDescription, NodeId, ONE_OFF_LABEL, STACK_LABEL, Service, ServiceSpec,
    Slot, Task, TaskSpec, TaskState, Volume, VolumeKind, VolumeName, is_cache,
};
use raft_store::Tables;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Affinity {
    /// The task runs only on the volume's node.
    Required,
    /// The task runs elsewhere if it cannot run there, and no task there can still write to the volume.
    WhileInUse,
    /// The task runs elsewhere if it cannot run there.
    Preferred,
}

/// A volume that has a placement, or gets one with the task's node.
#[derive(Debug)]
pub struct Claim {
    pub name: VolumeName,
    pub affinity: Affinity,
    /// False if only other services of the group mount it.
    pub is_mounted: bool,
}

/// Returns whether the spec alone gives the tasks of a replicated service volumes with a placement.
pub fn are_placed(spec: &ServiceSpec) -> bool {
    !spec.volume_group.is_empty() || spec.task.container.mounts.iter().any(|mount| of_mount(mount).is_some())
}

/// Like [`are_placed`], with the volumes that only the store knows.
pub fn has_placed_volumes(view: &Tables, service: &Service) -> bool {
    let spec = &service.spec;
    let holds_slot = |volume: &Volume| {
        is_used_by(volume, spec) && slot_affinity(volume, &spec.task) != Affinity::Preferred
    };
    are_placed(spec)
        || view.volumes().by_service(service.name()).any(|volume| holds_slot(volume))
        || stack_paths_of(view, &spec.annotations, &spec.task).next().is_some()
        || filled_volumes_of(view, &spec.annotations, &spec.task).next().is_some()
        || !slot_copies::of_service(view, spec).is_empty()
}

/// The task's own volumes, and those of its service's group.
pub fn of(view: &Tables, task: &Task) -> Vec<Claim> {
    if task.slot == Slot(0) {
        return Vec::new();
    }
    let mounted = |name, affinity| Claim { name, affinity, is_mounted: true };
    let of_name = |name: &VolumeName| view.volumes().get(name).map_or(Affinity::Required, |it| of_volume(it));

    let mut claims = Vec::from_iter(of_mounts(task).map(|(name, asked, mount)| {
        let affinity = if mount.affinity_label().is_some() { asked } else { of_name(&name) };
        mounted(name, affinity)
    }));
    claims.extend(of_slot(view, task).map(|it| mounted(it.id.clone(), slot_affinity(it, &task.spec))));
    let paths = stack_paths_of(view, &task.service_annotations, &task.spec);
    claims.extend(paths.map(|volume| mounted(volume.id.clone(), Affinity::Required)));

    for name in view.service(&task.service).into_iter().flat_map(|service| &service.spec.volume_group) {
        // Only a deploy creates the object of a host path.
        let is_forgotten = view.volumes().get(name).is_none() && name.as_str().contains(':');
        if !is_forgotten {
            claims.push(Claim {
                name: name.clone(),
                affinity: of_name(name),
                is_mounted: has_mount(task, name),
            });
        }
    }

    // A service that Docker's client has added to the stack has no group.
    for volume in filled_volumes_of(view, &task.service_annotations, &task.spec) {
        if claims.iter().all(|claim| claim.name != volume.id) {
            claims.push(mounted(volume.id.clone(), of_volume(volume)));
        }
    }
    claims
}

/// A volume that holds nothing lets its tasks go, unless the user has had it copied.
pub fn of_volume(volume: &Volume) -> Affinity {
    let is_blank = volume.current.as_ref().is_some_and(|copy| copy.is_blank);
    let holds_nothing = is_in_memory(volume) || (is_blank && !volume.is_pinned && !volume.has_standby());
    if holds_nothing { Affinity::WhileInUse } else { Affinity::Required }
}

/// Returns whether the mount's plugin says on some node that its volumes are that node's own.
pub fn is_of_local_plugin(view: &Tables, mount: &Mount) -> bool {
    mount.plugin().is_some_and(|plugin| view.nodes().iter().any(|node| node.has_local_plugin(plugin)))
}

/// The volumes that a service mounts by name, and that are pinned, or that its stack's deploy has placed.
pub fn filled_volumes_of<'a>(
    view: &'a Tables,
    service: &'a Annotations,
    spec: &'a TaskSpec,
) -> impl Iterator<Item = &'a Volume> {
    plain_names(spec).filter_map(|name| {
        let volume = view.volumes().get(&name)?;
        let is_of_stack = service.stack().is_some_and(|stack| volume.is_owned_by(stack));
        let is_deployed = is_of_stack && volume.has_data() && volume.slot_copies.is_empty();
        (volume.is_pinned || is_deployed).then_some(&**volume)
    })
}

/// The volumes on a node's disk that the spec mounts by a fixed name, without asking for an affinity.
pub fn plain_names(spec: &TaskSpec) -> impl Iterator<Item = VolumeName> {
    let named = spec.container.mounts_of(MountType::Volume).filter(|mount| mount.has_plain_name());
    let plain = named.filter(|mount| mount.is_on_disk_of_node() && mount.affinity_label().is_none());
    plain.map(|mount| mount.source.as_str().into())
}

/// The volumes that the task may write to. Unlike [`of`], this does not need its service.
pub fn written(view: &Tables, task: &Task) -> Vec<VolumeName> {
    let mut names = written_by(view, &task.service_annotations, &task.spec);
    names.extend(of_mounts(task).filter(|(.., mount)| !mount.read_only).map(|(name, ..)| name));
    names.extend(of_slot(view, task).map(|volume| volume.id.clone()));
    names
}

/// The named volumes and the stack's host paths that all tasks of a service may write to.
pub fn written_by(view: &Tables, service: &Annotations, spec: &TaskSpec) -> Vec<VolumeName> {
    let named = spec.container.mounts_of(MountType::Volume).filter(|it| it.has_plain_name() && !it.read_only);
    let mut names = Vec::from_iter(named.map(|mount| VolumeName::from(mount.source.as_str())));
    if let Some(stack) = service.stack() {
        let paths = host_paths(service, spec).filter(|(_, mount)| !mount.read_only);
        names.extend(
            paths.flat_map(|(path, _)| stack_paths_around(view, stack, path)).map(|it| it.id.clone()),
        );
    }
    names
}

/// The stack that owns a volume which the task's mounts name. An external volume has none.
pub fn owner_of<'a>(task: &'a Task, name: &VolumeName) -> Option<&'a str> {
    let (.., mount) = of_mounts(task).find(|(own, ..)| own == name)?;
    task.service_annotations.stack().filter(|stack| mount.volume_label(STACK_LABEL) == Some(*stack))
}

pub fn is_in_memory(volume: &Volume) -> bool {
    volume
        .driver
        .as_ref()
        .is_some_and(|driver| driver.options.get("type").is_some_and(|kind| kind == "tmpfs"))
}

/// The host paths that may hold a service's tasks on a node, each with its mount.
pub fn host_paths<'a>(
    service: &Annotations,
    spec: &'a TaskSpec,
) -> impl Iterator<Item = (&'a str, &'a Mount)> + use<'a> {
    let pins = !service.is_disposable();
    let mounts = spec.container.mounts.iter().filter(move |mount| pins && !mount.is_disposable());
    let paths = mounts.filter_map(|mount| Some((mount.host_path()?, mount)));
    // A monitor that mounts the whole machine shares no data with anybody.
    paths.filter(|(path, _)| Path::new(path).parent().is_some() && !path.contains("{{"))
}

/// Returns whether one path is the other, or is in it.
pub fn overlap(one: &str, other: &str) -> bool {
    Path::new(one).starts_with(other) || Path::new(other).starts_with(one)
}

/// The stack's host paths that a mount of `path` reaches.
pub fn stack_paths_around<'a>(
    view: &'a Tables,
    stack: &str,
    path: &'a str,
) -> impl Iterator<Item = &'a Volume> + use<'a> {
    let is_around = |volume: &&Volume| matches!(&volume.kind, VolumeKind::HostPath { path: own, .. } if overlap(own, path));
    view.volumes().host_paths_of(stack).map(|volume| &**volume).filter(is_around)
}

/// The stack's host paths that the mounts of a service reach.
pub fn stack_paths_of<'a>(
    view: &'a Tables,
    service: &'a Annotations,
    spec: &'a TaskSpec,
) -> impl Iterator<Item = &'a Volume> {
    let stack = if spec.container.mounts.is_empty() { None } else { service.stack() };
    stack.into_iter().flat_map(move |stack| {
        host_paths(service, spec).flat_map(move |(path, _)| stack_paths_around(view, stack, path))
    })
}

/// A one-off task runs beside the host paths of its service's first replica, but has its own unnamed volumes.
fn of_slot<'a>(view: &'a Tables, task: &'a Task) -> impl Iterator<Item = &'a Volume> {
    let service = &task.service_annotations;
    let origin = service.labels.get(ONE_OFF_LABEL);
    let volumes = view.volumes().by_slot(origin.unwrap_or(&service.name), task.slot).map(|volume| &**volume);
    volumes.filter(move |it| {
        is_mounted_by(it, service, &task.spec) && (origin.is_none() || it.kind.host_path().is_some())
    })
}

/// Returns whether a service with this spec has the slot of an unnamed volume or host path, and mounts it there.
pub fn is_used_by(volume: &Volume, spec: &ServiceSpec) -> bool {
    volume.kind.slot_mount().is_some_and(|mount| has_slot(spec, mount.slot))
        && is_mounted_by(volume, &spec.annotations, &spec.task)
}

/// All tasks of a global service have the slot 0, and no others do.
pub fn has_slot(spec: &ServiceSpec, slot: Slot) -> bool {
    if spec.mode.is_global() || slot == Slot(0) {
        return spec.mode.is_global() && slot == Slot(0);
    }
    spec.autoscale.is_some() || spec.mode.replicas().is_none_or(|count| slot.0 <= count)
}

/// The unnamed volumes and host paths that the slots of a service have with this spec, as far as anybody knows. The others of
/// [`is_used_by`] still hold their slots on the node, for a rollback or an image that asks for them.
pub fn in_slots_of<'a>(view: &'a Tables, spec: &'a ServiceSpec) -> impl Iterator<Item = &'a Volume> {
    let of_service = view.volumes().by_service(&spec.annotations.name).map(|volume| &**volume);
    of_service.filter(move |volume| is_used_by(volume, spec) && !is_dropped(view, volume, spec))
}

/// Returns whether the spec does not ask for an unnamed volume, and the running task does not show that the image does.
fn is_dropped(view: &Tables, volume: &Volume, spec: &ServiceSpec) -> bool {
    let VolumeKind::Unnamed(own) = &volume.kind else { return false };
    let Some(service) = view.services().by_name(&own.service) else { return false };
    let is_there = |path: &str| Path::new(path) == Path::new(&own.path);
    let asks = |spec: &TaskSpec| spec.container.mounts.iter().any(|mount| is_there(&mount.target));

    let mut tasks = view.tasks().by_slot(&service.id, own.slot);
    let Some(task) = tasks.find(|task| task.status.state == TaskState::Running) else { return false };
    let mut kept = task.status.container.iter().flat_map(|container| &container.kept_data);
    let is_from_image = !asks(&task.spec) && kept.any(|data| is_there(data.path()));
    !asks(&spec.task) && !is_from_image
}

/// The image may ask for an unnamed volume at any path that has no other mount.
fn is_mounted_by(volume: &Volume, service: &Annotations, spec: &TaskSpec) -> bool {
    match &volume.kind {
        VolumeKind::Unnamed(own) => {
            let mount = spec.container.mounts.iter().find(|it| Path::new(&it.target) == Path::new(&own.path));
            let is_disposable = service.is_disposable() || mount.is_some_and(Mount::is_disposable);
            mount.is_none_or(|it| it.kind == MountType::Volume && it.source.is_empty() && !it.read_only)
                && (service.stack().is_some() || !is_disposable)
        }
        VolumeKind::SlotPath(own) => host_paths(service, spec).any(|(path, _)| overlap(path, &own.path)),
        VolumeKind::Named | VolumeKind::ProjectFolder { .. } | VolumeKind::HostPath { .. } => false,
    }
}

/// A replica's copy of a project's file is mostly a configuration that lacks `:ro`, so it holds no task back.
pub fn slot_affinity(volume: &Volume, spec: &TaskSpec) -> Affinity {
    match &volume.kind {
        VolumeKind::Unnamed(mount) if spec.container.has_project_files_at(&mount.path) => Affinity::Preferred,
        VolumeKind::Unnamed(mount)
            if (is_cache(&mount.path) || !volume.has_data()) && !volume.has_standby() =>
        {
            Affinity::WhileInUse
        }
        _ => of_volume(volume),
    }
}

/// Returns whether the volume is a replica's own copy of a file of the project, and a service with this spec mounts it.
pub fn is_file_of_replica(volume: &Volume, spec: &ServiceSpec) -> bool {
    is_used_by(volume, spec) && slot_affinity(volume, &spec.task) == Affinity::Preferred
}

/// Returns whether a volume's name has a placeholder for the slot.
pub fn has_slot_names(spec: &ServiceSpec) -> bool {
    spec.task.container.mounts_of(MountType::Volume).any(|mount| has_placeholder(&mount.source, ".Task.Slot"))
}

/// Returns whether the task mounts the volume by this very name, without placeholders.
pub fn has_mount(task: &Task, name: &VolumeName) -> bool {
    task.spec.container.mounts_of(MountType::Volume).any(|mount| mount.source == name.as_str())
}

fn of_mounts(task: &Task) -> impl Iterator<Item = (VolumeName, Affinity, &Mount)> {
    let mounts = task.spec.container.mounts.iter().filter(|_| task.slot != Slot(0));
    mounts.filter_map(|mount| {
        let affinity = of_mount(mount)?;
        // The name is the same on all nodes.
        let node = NodeId::from("");
        let description = NodeDescription::default();
        let name = Context { task, node: &node, description: &description }.expand("source", &mount.source);
        Some((name.ok()?.into(), affinity, mount))
    })
}

/// The affinity that the mount itself asks for.
pub fn of_mount(mount: &Mount) -> Option<Affinity> {
    let has = |field| has_placeholder(&mount.source, field);
    let is_found_again =
        !mount.source.is_empty() && ![".Node.", ".Task.ID", ".Task.Name"].into_iter().any(has);
    if mount.kind != MountType::Volume || !is_found_again {
        return None;
    }
    match mount.affinity_label() {
        Some("required") => Some(Affinity::Required),
        Some("preferred") => Some(Affinity::Preferred),
        Some("none") => None,
        _ => (mount.is_on_disk_of_node() && has(".Task.Slot")).then_some(Affinity::Required),
    }
}

/// Returns whether `text` has a placeholder that begins with `field`.
pub fn has_placeholder(text: &str, field: &str) -> bool {
    text.split("{{").skip(1).any(|rest| rest.trim_start().starts_with(field))
}

#[cfg(test)]
mod tests {
    use proto::model::{AFFINITY_LABEL, Driver, VolumeOptions};

    use super::Affinity::{Preferred, Required};
    use super::*;

    #[test]
    fn the_affinity_follows_from_name_driver_and_label() {
        for (source, driver, option, label, expected) in [
            ("db-{{.Task.Slot}}", "", "", "", Some(Required)),
            ("{{.Service.Name}}-{{ .Task.Slot }}", "local", "o", "", Some(Required)),
            ("db-{{.Task.Slot}}", "", "", "preferred", Some(Preferred)),
            ("db-{{.Task.Slot}}", "", "", "none", None),
            ("db-{{.Task.Slot}}", "rexray", "", "", None),
            ("db-{{.Task.Slot}}", "", "device", "", None),
            ("db-{{.Task.Slot}}", "", "device", "required", Some(Required)),
            ("db.Task.Slot", "", "", "", None),
            ("db", "", "", "required", Some(Required)),
            ("", "", "", "required", None),
            ("db-{{.Task.Slot}}-{{.Node.Hostname}}", "", "", "required", None),
            ("db-{{.Task.Slot}}-{{.Task.ID}}", "", "", "", None),
            ("{{.Task.Name}}", "", "", "preferred", None),
        ] {
            let options = VolumeOptions {
                labels: [(AFFINITY_LABEL.into(), label.into())].into(),
                driver: Some(Driver { name: driver.into(), options: [(option.into(), "x".into())].into() }),
                ..VolumeOptions::default()
            };
            let mount = Mount {
                kind: MountType::Volume,
                source: source.into(),
                volume: Some(options),
                ..Mount::default()
            };
            assert_eq!(of_mount(&mount), expected, "{source} {driver} {option} {label}");
        }
    }
}
