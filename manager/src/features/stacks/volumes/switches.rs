//! Guards a project's data when its mounts switch from one place to another: to another copy, or to the folder itself.
//!
//! Invariant: no switch hides what tasks have written, unless the user has released that copy.

use std::collections::BTreeSet;

use proto::model::{
    ContainerSpec, Mount, MountType, Service, ServiceSpec, SlotMount, StackSpec, Volume, VolumeKind,
};
use proto::volume::{Holding, ProjectFolder};
use raft_store::Tables;

use super::context::{Context, Premises};
use super::folders::mounted_volumes;
use crate::error::{Error, enumerate};
use crate::features::stacks::replica_count::as_scaled;
use crate::rules::placement;
use crate::rules::volumes::project_files::{how_to_leave, mount_at, name_at};
use crate::rules::volumes::{affinity, disks, listing};

/// A copy that tasks have now, and whose place the spec gives to other files.
pub(super) struct Replaced<'a> {
    pub volume: &'a Volume,
    /// The name of the folder that the tasks get instead.
    pub successor: String,
}

pub(super) fn check(view: &Tables, context: &mut Context<'_>, spec: &StackSpec) -> Result<(), Error> {
    // The nodes have looked for written files in the `replaced` copies.
    let mut hidden = Vec::new();
    let mut descriptions = Vec::new();
    for volume in view.volumes().by_owner(context.stack) {
        let holding = context.survey().copy(view, volume).filter(|holding| !holding.written.is_empty());
        let is_copy =
            |holding: &&Holding| volume.kind.slot_mount().is_none() || !holding.project_file.is_empty();
        if let Some(holding) = holding.filter(is_copy)
            && !is_still_in_slot(view, volume, spec)
            && !is_abandoned(view, volume, spec)
        {
            hidden.push(&**volume);
            descriptions.push(format!("{} in {}", enumerate(&holding.written), listing::subject(volume)));
        }
    }
    if hidden.is_empty() {
        return Ok(());
    }

    let remedy = if context.kind.is_rollback() {
        "deploy the earlier Compose file with the present mounts and constraints instead".into()
    } else {
        how_to_leave(view, &hidden)
    };
    context.refuse_for_now(format!(
        "the tasks would no longer see what they have written to {}: {remedy}",
        enumerate(&descriptions)
    ))
}

/// Returns whether a service gives up the copy of a folder for a volume, or for nothing. `guard` judges that.
pub(super) fn is_abandoned(view: &Tables, volume: &Volume, spec: &StackSpec) -> bool {
    let mounts_it = |service: &ServiceSpec| {
        service.task.container.mounts.iter().any(|it| it.source == volume.id.as_str())
    };
    let mut deployed = spec.services.iter().filter_map(|wanted| view.services().by_name(wanted.name()));

    matches!(volume.kind, VolumeKind::ProjectFolder { .. })
        && deployed.any(|service| mounts_it(&service.spec))
        && !spec.services.iter().any(|wanted| mounts_it(&wanted.spec))
        && successor_of_folder(view, volume, spec).is_none()
}

/// Returns whether the replica keeps its copy of a file, on the same node unless that is lost.
fn is_still_in_slot(view: &Tables, volume: &Volume, spec: &StackSpec) -> bool {
    let Some(slot) = volume.kind.slot_mount() else { return false };
    let Some(wanted) = spec.services.iter().find(|it| it.name() == slot.service) else { return false };
    let node = disks::node_of(view, volume).filter(|node| !disks::is_down_or_drained(view, Some(node)));

    affinity::is_file_of_replica(volume, &as_scaled(view, &wanted.spec))
        && node.is_none_or(|node| placement::may_stay(&wanted.spec.task, node))
}

pub(super) fn replaced<'a>(
    view: &'a Tables,
    stack: &str,
    spec: &StackSpec,
    premises: &Premises,
) -> Vec<Replaced<'a>> {
    let mounted = mounted_volumes(spec);
    let after_removal = new_folder_after_removal(view, stack, &mounted, premises);

    let mut replaced = Vec::new();
    for volume in view.volumes().by_owner(stack).filter(|volume| !mounted.contains(volume.id.as_str())) {
        let successor = match &volume.kind {
            VolumeKind::Unnamed(mount) if loses_slot(view, mount, spec) => None,
            VolumeKind::Unnamed(mount) => match view.services().by_name(&mount.service) {
                Some(service) => successor_of_file(view, volume, service, spec),
                None if is_still_in_slot(view, volume, spec) => None,
                None => successor_after_removal(view, stack, mount, spec),
            },
            VolumeKind::ProjectFolder { path } if is_of_inactive_service(path, premises) => {
                successor_of_folder(view, volume, spec)
            }
            VolumeKind::ProjectFolder { .. } => {
                successor_of_folder(view, volume, spec).or_else(|| after_removal.clone())
            }
            _ => None,
        };
        replaced.extend(successor.map(|successor| Replaced { volume, successor }));
    }
    replaced
}

fn is_of_inactive_service(folder: &str, premises: &Premises) -> bool {
    premises.inactive_resources.folders.iter().any(|mounted| affinity::overlap(mounted, folder))
}

/// After `stack rm`, nothing tells where a copy was mounted. So a new folder counts as the successor of each copy that nothing
/// mounts.
fn new_folder_after_removal(
    view: &Tables,
    stack: &str,
    mounted: &BTreeSet<&str>,
    premises: &Premises,
) -> Option<String> {
    if view.stacks().by_name(stack).is_some() {
        return None;
    }
    let has_data = |name: &str| view.volumes().get(&name.into()).is_some_and(|volume| volume.has_data());
    let is_new = |folder: &&ProjectFolder| match folder.host_path.as_str() {
        "" => mounted.contains(folder.name.as_str()) && !has_data(&folder.name),
        in_place => !has_data(Volume::host_path_name(stack, in_place).as_str()),
    };
    premises.folders.iter().find(is_new).map(|folder| folder.name.clone())
}

/// A replica that is scaled away finds its copy again when it returns.
fn loses_slot(view: &Tables, mount: &SlotMount, spec: &StackSpec) -> bool {
    let wanted = spec.services.iter().find(|wanted| wanted.name() == mount.service);
    wanted.is_some_and(|wanted| !affinity::has_slot(&as_scaled(view, &wanted.spec), mount.slot))
}

/// A replica's copy of a file is found by service and path on one node, so it is lost to a change of any of them.
fn successor_of_file(view: &Tables, volume: &Volume, current: &Service, spec: &StackSpec) -> Option<String> {
    let path = &volume.kind.slot_mount()?.path;
    let old = &current.spec.task.container;
    let name = name_at(old, mount_at(old, path)?)?;
    if !affinity::is_file_of_replica(volume, &current.spec) {
        return None;
    }

    let wanted = spec.services.iter().find(|wanted| wanted.name() == current.name());
    let is_replaced = match wanted.and_then(|wanted| mount_at(&wanted.spec.task.container, path)) {
        Some(_) => !is_still_in_slot(view, volume, spec),
        None => spec.services.iter().any(|wanted| gets_new_copy(view, &wanted.spec, name)),
    };
    is_replaced.then(|| name.into())
}

/// After `stack rm`, only the node knows whether a slot's volume is the copy of a file. A successor that has data already has
/// replaced it earlier.
fn successor_after_removal(view: &Tables, stack: &str, slot: &SlotMount, spec: &StackSpec) -> Option<String> {
    let container = &spec.services.iter().find(|wanted| wanted.name() == slot.service)?.spec.task.container;
    let mount = mount_at(container, &slot.path)?;

    let has_data = match mount.host_path() {
        Some(path) => affinity::stack_paths_around(view, stack, path).any(Volume::has_data),
        None => view.volumes().get(&mount.source.as_str().into()).is_some_and(|it| it.has_data()),
    };
    successor_at(container, mount).filter(|_| !has_data)
}

/// The name of the project's files that the mount shows. It is empty for a path on the node.
fn successor_at(container: &ContainerSpec, mount: &Mount) -> Option<String> {
    if mount.kind == MountType::Bind {
        Some(String::new())
    } else {
        name_at(container, mount).map(Into::into)
    }
}

/// Returns whether the service gets the folder at a path at which it does not have it now.
fn gets_new_copy(view: &Tables, wanted: &ServiceSpec, folder: &str) -> bool {
    let container = &wanted.task.container;
    let current = view.services().by_name(&wanted.annotations.name);
    let is_new =
        |mount: &Mount| current.is_none_or(|it| mount_at(&it.spec.task.container, &mount.target).is_none());
    container.mounts.iter().any(|mount| name_at(container, mount) == Some(folder) && is_new(mount))
}

/// After `mv old new`, Compose's containers would find their files in the new folder.
fn successor_of_folder(view: &Tables, volume: &Volume, spec: &StackSpec) -> Option<String> {
    volume.current.as_ref()?;
    spec.services.iter().find_map(|wanted| {
        let current = view.services().by_name(wanted.name())?;
        let old = current.spec.task.container.mounts.iter().find(|it| it.source == volume.id.as_str())?;

        let container = &wanted.spec.task.container;
        successor_at(container, mount_at(container, &old.target)?)
    })
}
