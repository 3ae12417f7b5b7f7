//! Describes volumes for people: who uses them, and what is wrong with them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::model::{MountType, NodeState, Service, Slot, Task, TaskState, Volume, VolumeKind, VolumeName};
use raft_store::Tables;

use super::affinity::{self, Affinity};
use super::disks;
use crate::error::enumerate;

/// The names of the services that mount each volume.
pub fn users(view: &Tables) -> BTreeMap<VolumeName, BTreeSet<&str>> {
    let mut users = BTreeMap::<_, BTreeSet<_>>::new();
    for service in view.services().iter() {
        for name in used_by(view, service) {
            users.entry(name).or_default().insert(service.name());
        }
    }
    users
}

pub fn used_by(view: &Tables, service: &Service) -> Vec<VolumeName> {
    let spec = &service.spec;
    let mounts = spec.task.container.mounts_of(MountType::Volume);
    let mut used =
        Vec::from_iter(mounts.filter(|it| it.has_plain_name()).map(|it| it.source.as_str().into()));
    used.extend(
        affinity::stack_paths_of(view, &spec.annotations, &spec.task).map(|volume| volume.id.clone()),
    );
    used.extend(affinity::in_slots_of(view, spec).map(|volume| volume.id.clone()));

    if affinity::has_slot_names(spec) {
        let tasks = view.tasks().by_service(&service.id).filter(|task| task.slot != Slot(0));
        used.extend(
            tasks.flat_map(|task| affinity::of(view, task)).filter(|it| it.is_mounted).map(|it| it.name),
        );
    }
    used
}

/// The command that stops the task, and lets no other take its place.
pub fn stop_command(view: &Tables, task: &Task) -> String {
    match view.service(&task.service).and_then(|service| service.member_of()) {
        Some(stack) => format!("swarmctl stack stop --stack {stack}"),
        None => format!("swarmctl service scale {}=0", task.service_annotations.name),
    }
}

/// The ids of the side copies whose disk no node has.
pub fn lost_copies(view: &Tables, volume: &Volume) -> Vec<String> {
    let lost = volume.side_copies.iter().filter(|copy| disks::holder(view, &copy.place).is_none());
    lost.map(|copy| copy.id.to_string()).collect()
}

/// Says why tasks cannot reach the current copy.
pub fn outage(view: &Tables, volume: &Volume) -> Option<String> {
    let copy = volume.current.as_ref().filter(|copy| copy.has_data)?;
    let is_away = disks::holder(view, copy).is_none_or(|node| node.status.state == NodeState::Down);
    is_away.then(|| format!("its node {} {}", disks::hostname(view, copy), disks::condition(view, copy)))
}

/// Returns whether a remedy may offer to delete another copy. Otherwise that may be the only data, or the newest.
pub fn is_current_certain(view: &Tables, volume: &Volume) -> bool {
    volume.has_data()
        && !volume.is_undecided()
        && outage(view, volume).is_none()
        && disks::unlisted_nodes(view).next().is_none()
        && !was_rejected(view, volume)
}

/// Returns whether the volume's node has refused its last task, as it does if the data has disappeared.
fn was_rejected(view: &Tables, volume: &Volume) -> bool {
    let tasks = volume.node().into_iter().flat_map(|node| view.tasks().by_node(node));
    let tried = tasks.filter(|task| task.status.state >= TaskState::Running);
    let own = tried.filter(|task| affinity::of(view, task).iter().any(|claim| claim.name == volume.id));
    own.max_by_key(|task| task.meta.created_at).is_some_and(|task| task.status.state == TaskState::Rejected)
}

/// Says where data have stayed that no task reads, and how to get them back. Commands stand between backticks.
pub fn left_behind(view: &Tables, volume: &Volume) -> Option<(String, String)> {
    let latest = disks::hostname(view, volume.former.last()?);
    let nodes = Vec::from_iter(volume.former.iter().map(|copy| disks::hostname(view, copy).to_owned()));
    let name = &volume.id;

    let mut remedy = format!("to use them, stop their tasks and run `swarmctl volume place {name} {latest}`");
    if volume.kind.host_path().is_none() && is_current_certain(view, volume) {
        remedy.push_str(&format!(
            "; to delete them instead, run `swarmctl volume rm --discard --node {latest} {name}`"
        ));
    }
    Some((format!("other data have stayed on {}", enumerate(&nodes)), remedy))
}

/// Like [`left_behind`], if a replica has failed over and left the data of this unnamed volume.
pub fn failover(view: &Tables, volume: &Volume) -> Option<(String, String)> {
    let VolumeKind::Unnamed(mount) = &volume.kind else { return None };
    let service = view.services().by_name(&mount.service)?;
    if affinity::slot_affinity(volume, &service.spec.task) == Affinity::Preferred {
        return None;
    }

    let (fact, remedy) = left_behind(view, volume)?;
    let replica = format!("{}.{}", mount.service, mount.slot.0);
    Some((format!("{replica} has another volume at {} now, and {fact}", mount.path), remedy))
}

/// Returns a warning for each [`failover`] among these volumes.
pub fn failover_warnings<'a>(view: &Tables, volumes: impl Iterator<Item = &'a Arc<Volume>>) -> Vec<String> {
    volumes.filter_map(|volume| failover(view, volume)).map(as_plain_text).collect()
}

pub fn as_plain_text((fact, remedy): (String, String)) -> String {
    format!("{fact}: {remedy}").replace('`', "\"")
}

/// Names the volume as its user knows it.
pub fn subject(volume: &Volume) -> String {
    let name = &volume.id;
    match &volume.kind {
        VolumeKind::Named => format!("volume {name}"),
        VolumeKind::Unnamed(mount) => format!("volume {name} (unnamed, at {})", mount.path),
        VolumeKind::ProjectFolder { path } => format!("volume {name} (the copy of {path})"),
        VolumeKind::HostPath { path, .. } => format!("path {path}"),
        VolumeKind::SlotPath(mount) => format!("path {} of {}.{}", mount.path, mount.service, mount.slot.0),
    }
}
