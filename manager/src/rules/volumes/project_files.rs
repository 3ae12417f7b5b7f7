//! Finds the copies of a project's files that a service mounts, and refuses those that are outdated.

use std::path::Path;

use proto::model::{
    ContainerSpec, DataReference, DataTarget, FILES_IMAGE_LABEL, Mount, MountType, ServiceSpec, Volume,
    VolumeKind,
};
use raft_store::Tables;

use super::{affinity, disks, listing};

/// The name of the folder whose files fill the mount.
pub fn name_at<'a>(container: &'a ContainerSpec, mount: &'a Mount) -> Option<&'a str> {
    let in_config = reference_at(container, &mount.target).map(|reference| reference.name.as_str());
    in_config.or_else(|| mount.volume_label(FILES_IMAGE_LABEL).map(|_| mount.source.as_str()))
}

pub fn reference_at<'a>(container: &'a ContainerSpec, target: &str) -> Option<&'a DataReference> {
    container.data_references.iter().find(|reference| reference.target() == DataTarget::Archive(target))
}

/// Like [`name_at`], unless each task gets a fresh copy that it cannot write to.
pub fn lasting_name_at<'a>(container: &'a ContainerSpec, mount: &'a Mount) -> Option<&'a str> {
    name_at(container, mount).filter(|_| !mount.read_only || !mount.source.is_empty())
}

pub fn mount_at<'a>(container: &'a ContainerSpec, path: &str) -> Option<&'a Mount> {
    container.mounts.iter().find(|mount| Path::new(&mount.target) == Path::new(path))
}

/// A released copy is outdated, and its tasks might start on a node that has none. The error completes a sentence about the spec.
pub fn check_unreleased(view: &Tables, spec: &ServiceSpec) -> Result<(), String> {
    let mounts = spec.task.container.mounts_of(MountType::Volume);
    let named = mounts.filter_map(|mount| view.volumes().get(&mount.source.as_str().into()));
    let folders = named.filter(|volume| matches!(volume.kind, VolumeKind::ProjectFolder { .. }));
    let of_slots = view.volumes().by_service(&spec.annotations.name);
    let files = of_slots.filter(|volume| affinity::is_file_of_replica(volume, spec));

    match folders.chain(files).find_map(|volume| Some((volume, volume.released_copy()?))) {
        Some((volume, copy)) => Err(format!(
            "mounts {}, which you have released: \"swarmctl volume place {} {}\" returns to its old data",
            listing::subject(volume),
            volume.id,
            disks::hostname(view, copy)
        )),
        None => Ok(()),
    }
}

/// Returns the path of a lasting copy in either spec, if the other one keeps the same data in another place.
pub fn switched_path<'a>(one: &'a ContainerSpec, other: &'a ContainerSpec) -> Option<&'a str> {
    let left_by = |from: &'a ContainerSpec, to: &'a ContainerSpec| {
        from.mounts.iter().find(|mount| {
            let Some(name) = lasting_name_at(from, mount) else { return false };
            match mount_at(to, &mount.target) {
                Some(successor) => successor.source != mount.source,
                None => mount.source.is_empty() && to.mounts.iter().any(|it| name_at(to, it) == Some(name)),
            }
        })
    };
    left_by(one, other).or_else(|| left_by(other, one)).map(|mount| mount.target.as_str())
}

/// Says how to move the data of these copies into the project. No task reaches a copy after its release.
pub fn how_to_leave(view: &Tables, copies: &[&Volume]) -> String {
    let names = Vec::from_iter(copies.iter().map(|volume| volume.id.as_str())).join(" ");
    let command =
        |volume: &&Volume| Some(format!("\"swarmctl task cp -a {} PATH\"", place_in_task(view, volume)?));

    let fetching = match Option::<Vec<_>>::from_iter(copies.iter().map(command)) {
        Some(commands) => {
            format!("run \"swarmctl stack stop\", fetch the data with {}", commands.join(" and "))
        }
        None => format!(
            "copy the data from the mountpoint that \"swarmctl volume inspect --all-nodes {names}\" shows"
        ),
    };
    format!(
        "move the project's version aside, {fetching}, run \"swarmctl volume release {names}\", and try again"
    )
}

/// Returns `SERVICE:PATH` if a deployed service mounts the copy, with the mount that shows most of it.
fn place_in_task(view: &Tables, volume: &Volume) -> Option<String> {
    if let Some(slot) = volume.kind.slot_mount() {
        return view.services().by_name(&slot.service).map(|_| format!("{}:{}", slot.service, slot.path));
    }
    let mounts = view
        .services()
        .iter()
        .flat_map(|it| it.spec.task.container.mounts.iter().map(|mount| (it.name(), mount)));
    let own = mounts.filter(|(_, mount)| mount.source == volume.id.as_str());
    let (service, mount) = own.min_by_key(|(_, mount)| mount.volume.as_ref().map(|it| it.subpath.len()))?;
    Some(format!("{service}:{}", mount.target))
}
