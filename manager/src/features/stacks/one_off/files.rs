//! Lets a one-off task see and keep what is written to single files of the project, of which each replica has its own copy.

use std::path::Path;
use std::sync::Arc;

use proto::model::{Annotations, ServiceSpec, Slot, Volume, VolumeName};
use raft_store::Tables;

use crate::rules::volumes::project_files::name_at;
use crate::rules::volumes::{affinity, disks};

/// Mounts a first replica's copy in the place of each file that has no volume, unless the node of that copy is lost.
pub(super) fn borrow(view: &Tables, origin: &Annotations, job: &mut ServiceSpec) {
    set_sources(view, job, |file, _| {
        let copies = replicas_copies(view, origin, file);
        let reachable = copies.filter(|copy| !disks::is_down_or_drained(view, disks::node_of(view, copy)));
        let is_of_origin =
            |copy: &&Volume| copy.kind.slot_mount().is_some_and(|it| it.service == origin.name);
        reachable.max_by_key(is_of_origin).map(|copy| copy.id.clone())
    });
}

/// Prepares a service that is not deployed. It gets a volume for each file that it writes to, unless replicas have that file.
pub(super) fn choose_volumes(view: &Tables, service: &mut ServiceSpec) {
    let origin = service.annotations.clone();
    set_sources(view, service, |file, is_written| {
        let has_copy = replicas_copies(view, &origin, file).next().is_some();
        (!has_copy && is_written).then(|| file.into())
    });
}

/// `choose` gets the name of a file or folder without a volume, and whether it is writable or already meant to have one.
fn set_sources(view: &Tables, service: &mut ServiceSpec, choose: impl Fn(&str, bool) -> Option<VolumeName>) {
    for index in 0..service.task.container.mounts.len() {
        let container = &service.task.container;
        let mount = &container.mounts[index];
        let has_volume = view.volumes().get(&mount.source.as_str().into()).is_some();
        // A large file travels in an image, and has no name here.
        let Some(name) = name_at(container, mount).filter(|name| !has_volume && !name.is_empty()) else {
            continue;
        };

        let chosen = choose(name, !mount.read_only || !mount.source.is_empty());
        service.volume_group.retain(|volume| volume.as_str() != mount.source);
        service.volume_group.extend(chosen.clone());
        let source = chosen.map(|name| name.to_string()).unwrap_or_default();
        Arc::make_mut(&mut service.task).container.mounts[index].source = source;
    }
    service.volume_group.sort();
    service.volume_group.dedup();
}

/// The copies that the first replicas in the stack of `origin` have of this file.
fn replicas_copies<'a>(
    view: &'a Tables,
    origin: &Annotations,
    file: &'a str,
) -> impl Iterator<Item = &'a Volume> + use<'a> {
    let is_copy = move |volume: &Volume| {
        let slot = volume.kind.slot_mount().filter(|mount| mount.slot == Slot(1))?;
        let spec = &view.services().by_name(&slot.service)?.spec;
        let container = &spec.task.container;
        let mount = container.mounts.iter().find(|it| Path::new(&it.target) == Path::new(&slot.path))?;
        Some(affinity::is_file_of_replica(volume, spec) && name_at(container, mount) == Some(file))
    };
    let volumes = view.volumes().by_owner(origin.stack().unwrap_or_default()).map(|volume| &**volume);
    volumes.filter(move |volume| is_copy(volume) == Some(true))
}
