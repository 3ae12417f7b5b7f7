//! Guards a project's data when its mounts switch from one place to another: to another copy, or to the folder itself.
//!
//! Invariant: no switch hides what tasks have written, unless the user has released that copy. No rollback returns to a copy
//! that a switch has left.

use std::path::Path;
use std::sync::Arc;

use proto::model::{
    ContainerSpec, DataTarget, Mount, MountType, Service, ServiceSpec, StackSpec, Volume, VolumeKind,
    clean_path,
};
use proto::volume::ProjectFolder;
use raft_store::Tables;

use super::context::Context;
use super::folders::{is_mounted, mounted_volumes, name_at};
use crate::error::{Error, enumerate};
use crate::volumes::{affinity, listing};

/// A copy that tasks have now, and whose place the spec gives to other files.
pub(super) struct Replaced<'a> {
    pub volume: &'a Volume,
    /// The name of the folder that the tasks get instead.
    pub successor: String,
}

pub(super) fn check(view: &Tables, context: &mut Context<'_>, spec: &StackSpec) -> Result<(), Error> {
    if context.is_rollback {
        return check_released(view, context, spec);
    }
    check_layout(view, context, spec)?;
    if context.is_one_off {
        return Ok(());
    }

    for Replaced { volume, .. } in replaced(view, context.stack, spec) {
        let holding = context.survey().copy(view, volume);
        if let Some(written) = holding.map(|holding| &holding.written).filter(|files| !files.is_empty()) {
            context.refuse_for_now(format!(
                "the tasks would no longer see what they have written to {} in {}: {}",
                enumerate(written),
                listing::subject(volume),
                way_out(volume)
            ))?;
        }
    }
    Ok(())
}

fn way_out(volume: &Volume) -> String {
    format!(
        "run \"swarmctl stack stop\", copy the data into the project with \"swarmctl task cp\", run \"swarmctl volume \
         release {}\", and deploy again",
        volume.id
    )
}

pub(super) fn replaced<'a>(view: &'a Tables, stack: &str, spec: &StackSpec) -> Vec<Replaced<'a>> {
    let mounted = mounted_volumes(spec);
    let mut replaced = Vec::new();
    for volume in view.volumes_by_owner(stack).filter(|volume| !mounted.contains(volume.id.as_str())) {
        let successor = match &volume.kind {
            VolumeKind::Unnamed(mount) => {
                let service = view.service_by_name(&mount.service);
                service.and_then(|service| successor_of_file(view, volume, service, spec))
            }
            VolumeKind::ProjectFolder { .. } => successor_of_folder(view, volume, spec),
            _ => None,
        };
        replaced.extend(successor.map(|successor| Replaced { volume, successor }));
    }
    replaced
}

/// A replica's copy of a file is found by service and path, so it is lost to a change of either.
fn successor_of_file(view: &Tables, volume: &Volume, current: &Service, spec: &StackSpec) -> Option<String> {
    let path = &volume.kind.slot_mount()?.path;
    let old = &current.spec.task.container;
    let name = name_at(old, mount_at(old, path)?)?;
    if !affinity::is_file_of_replica(volume, &current.spec) {
        return None;
    }

    let wanted = spec.services.iter().find(|wanted| wanted.name() == current.name());
    let is_replaced = match wanted.and_then(|wanted| mount_at(&wanted.spec.task.container, path)) {
        Some(mount) => !mount.source.is_empty(),
        None => spec.services.iter().any(|wanted| gets_new_copy(view, &wanted.spec, name)),
    };
    is_replaced.then(|| name.into())
}

/// Returns whether the service gets the folder at a path at which it does not have it now.
fn gets_new_copy(view: &Tables, wanted: &ServiceSpec, folder: &str) -> bool {
    let container = &wanted.task.container;
    let current = view.service_by_name(&wanted.annotations.name);
    let is_new =
        |mount: &Mount| current.is_none_or(|it| mount_at(&it.spec.task.container, &mount.target).is_none());
    container.mounts.iter().any(|mount| name_at(container, mount) == Some(folder) && is_new(mount))
}

/// After `mv old new`, Compose's containers would find their files in the new folder.
fn successor_of_folder(view: &Tables, volume: &Volume, spec: &StackSpec) -> Option<String> {
    volume.current.as_ref()?;
    spec.services.iter().find_map(|wanted| {
        let current = view.service_by_name(wanted.name())?;
        let old = current.spec.task.container.mounts.iter().find(|it| it.source == volume.id.as_str())?;

        let container = &wanted.spec.task.container;
        let name = name_at(container, mount_at(container, &old.target)?)?;
        let has_data =
            view.volume(&name.into()).and_then(|it| it.current.as_ref()).is_some_and(|it| it.has_data);
        (!has_data).then(|| name.into())
    })
}

fn mount_at<'a>(container: &'a ContainerSpec, path: &str) -> Option<&'a Mount> {
    container.mounts.iter().find(|mount| Path::new(&mount.target) == Path::new(path))
}

/// Refuses a layout in which a folder would lose its data to one above or below it, or to itself in another place.
fn check_layout(view: &Tables, context: &Context<'_>, spec: &StackSpec) -> Result<(), Error> {
    // The paths of the project that tasks get, and that hold no data of the stack yet.
    let mut new_in_place = Vec::new();
    let mut new_copies = Vec::new();
    let mut holding_data = Vec::new();

    let in_place = context.premises.folders.iter().filter(|folder| !folder.host_path.is_empty());
    for folder in in_place.filter(|folder| !is_in_use(view, context.stack, folder)) {
        let mounts = spec.services.iter().flat_map(|service| &service.spec.task.container.mounts);
        let within =
            mounts.filter_map(|mount| Path::new(mount.host_path()?).strip_prefix(&folder.host_path).ok());
        new_in_place.extend(within.map(|within| Path::new(&folder.path).join(within)));
    }
    let mounted = mounted_volumes(spec);
    for volume in view.volumes_by_owner(context.stack) {
        let has_data = volume.current.as_ref().is_some_and(|copy| copy.has_data);
        match &volume.kind {
            VolumeKind::ProjectFolder { path } if mounted.contains(volume.id.as_str()) => {
                new_copies.extend((!has_data).then_some(path));
            }
            VolumeKind::ProjectFolder { path } | VolumeKind::HostPath { project_path: Some(path), .. }
                if has_data =>
            {
                holding_data.push((path, volume));
            }
            _ => {}
        }
    }

    for (path, volume) in holding_data {
        let hides = |other: &Path| other.starts_with(path) || Path::new(path).starts_with(other);
        let is_copy = volume.kind.host_path().is_none();
        let way_back = if is_copy && new_in_place.iter().any(|other| hides(other)) {
            "deploy without --in-place".to_owned()
        } else if let Some(other) = new_copies.iter().find(|other| hides(Path::new(other))) {
            format!("mount {other} as before, and deploy with swarmctl 0.4 or later")
        } else {
            continue;
        };
        return Err(Error::Precondition(format!(
            "the tasks would no longer see the data of {path}, which are in {}: {way_back}; or {}",
            listing::subject(volume),
            way_out(volume)
        )));
    }
    Ok(())
}

/// Returns whether the deployed services already have the folder in place.
fn is_in_use(view: &Tables, stack: &str, folder: &ProjectFolder) -> bool {
    let services = view.services().filter(|service| service.spec.annotations.stack() == Some(stack));
    let mounts = services.flat_map(|service| &service.spec.task.container.mounts);
    let mut paths = mounts.filter_map(Mount::host_path);
    paths.any(|path| Path::new(path).starts_with(&folder.host_path))
}

/// Gives the writable copies in an earlier revision the places that the stack has switched to since.
pub fn keep_in_rollback(view: &Tables, stack: &str, spec: &mut StackSpec) {
    let latest = view.stack(stack).and_then(|stack| view.revision(&stack.revision_id(stack.revision())));
    for latest in latest.iter().flat_map(|revision| &revision.spec.services) {
        let Some(service) = spec.services.iter_mut().find(|it| it.name() == latest.name()) else { continue };
        let present = &latest.spec.task.container;

        for index in 0..service.spec.task.container.mounts.len() {
            let earlier = &service.spec.task.container;
            let Some(mount) = switched(view, stack, earlier, &earlier.mounts[index], present) else {
                continue;
            };

            let container = &mut Arc::make_mut(&mut service.spec.task).container;
            if mount.kind == MountType::Bind {
                container.data_references.retain(|it| it.target() != DataTarget::Archive(&mount.target));
            } else {
                service.spec.volume_group.push(mount.source.as_str().into());
            }
            container.mounts[index] = mount;
        }
    }
}

/// Returns the mount that shows the present data in the place of an `earlier` one.
fn switched(
    view: &Tables,
    stack: &str,
    earlier: &ContainerSpec,
    mount: &Mount,
    present: &ContainerSpec,
) -> Option<Mount> {
    let name = name_at(earlier, mount).filter(|_| !mount.read_only || !mount.source.is_empty())?;
    let above = present.mounts.iter().filter(|it| Path::new(&mount.target).starts_with(&it.target));
    let above = above.max_by_key(|it| it.target.len())?;

    if above.has_plain_name() && above.source == name && mount.source.is_empty() {
        return Some(Mount { source: name.into(), ..mount.clone() });
    }

    let is_in_place = |it: &Volume| matches!(it.kind, VolumeKind::HostPath { project_path: Some(_), .. });
    let is_switched = above.kind == MountType::Bind
        && affinity::stack_paths_around(view, stack, &above.source).any(is_in_place);
    let within = Path::new(&mount.target).strip_prefix(&above.target).ok().filter(|_| is_switched)?;
    Some(Mount {
        source: clean_path(&Path::new(&above.source).join(within).to_string_lossy()),
        target: mount.target.clone(),
        read_only: mount.read_only,
        ..above.clone()
    })
}

/// A released copy is outdated, and its tasks might start on a node that has none.
fn check_released(view: &Tables, context: &Context<'_>, spec: &StackSpec) -> Result<(), Error> {
    for volume in view.volumes_by_owner(context.stack).filter(|volume| volume.current.is_none()) {
        if let (VolumeKind::ProjectFolder { .. }, Some(copy)) = (&volume.kind, volume.former.last())
            && is_mounted(spec, volume.id.as_str())
        {
            return Err(Error::Precondition(format!(
                "that revision mounts {}, which you have released: deploy its files instead, or return to the old data \
                 with \"swarmctl volume place {} {}\" first",
                listing::subject(volume),
                volume.id,
                copy.hostname
            )));
        }
    }
    Ok(())
}
