//! Decides what a backup of a scope saves, and says why it cannot save the rest.
//!
//! Invariant: each volume and each writable mount of the scope ends up in a group or in an omission. For a backup of
//! everything, so does all live data in the nodes' `inventory`.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::{
    BackupPart, BackupScope, Mount, MountType, NodeId, PartState, Service, StackName, Volume, VolumeCopy,
    VolumeKind, VolumeName,
};
use raft_store::Tables;

use crate::error::Error;
use crate::features::copies::inventory::survey::Survey;
use crate::features::copies::inventory::{self, Custody, Entry};
use crate::features::copies::operations::describe::node_name;
use crate::features::copies::state::group::{self, Group};
use crate::rules::volumes::{affinity, listing};

const NOT_ON_A_DISK: &str = "it is on a file server, on a device or in memory";

pub(super) struct Coverage {
    pub groups: Vec<Group>,
    /// The parts that have failed or are left out before the backup begins.
    pub omissions: Vec<BackupPart>,
}

pub(super) fn plan(view: &Tables, scope: &BackupScope) -> Result<Coverage, Error> {
    let mut omissions = BTreeMap::new();
    for service in services(view, scope) {
        omissions.extend(uncopied_mounts(view, service).map(|part| (part.volume.clone(), part)));
    }

    let mut groups: Vec<Group> = Vec::new();
    for name in volumes(view, scope) {
        if groups.iter().any(|group| saves(view, group, &name)) {
            continue;
        }
        match group::of_volume(view, &name) {
            Ok(group) if saves(view, &group, &name) => groups.push(group),
            other => {
                let state = why_not(view, &name, other.err());
                omissions.entry(name.clone()).or_insert_with(|| part(view, &name, state));
            }
        }
    }

    omissions.retain(|name, _| !groups.iter().any(|group| group.volumes.contains(name)));
    let omissions = Vec::from_iter(omissions.into_values());
    if groups.is_empty() && *scope != BackupScope::Everything {
        return Err(nothing_to_save(view, scope, &omissions));
    }
    Ok(Coverage { groups, omissions })
}

/// The parts that a backup of everything lacks, to name all data in the inventory. A node that has not answered gets one too.
pub(super) fn uncovered(view: &Tables, survey: &Survey, parts: &[BackupPart]) -> Vec<BackupPart> {
    let is_named = |entry: &Entry| {
        let is_there = |part: &BackupPart| part.place.as_ref().is_none_or(|place| place.node == entry.node);
        matches!(entry.custody, Custody::SideCopy(_))
            || parts.iter().any(|part| part.volume == entry.name && is_there(part))
    };
    let entries = inventory::all(view, survey).into_iter().filter(|entry| !is_named(entry));

    // Volumes that nothing uses are the first to go unnamed.
    let mut entries = Vec::from_iter(entries);
    entries.sort_by_key(|entry| entry.custody == Custody::Unused);
    let rest = entries.split_off(entries.len().min(inventory::MAX_NAMED));

    let mut omissions =
        Vec::from_iter(entries.iter().map(|it| on_node(view, &it.node, it.name.as_str(), it.obstacle(view))));
    if let Some(next) = rest.first() {
        let reason = format!("{} more volumes, which \"swarmctl volume ls --all-nodes\" shows", rest.len());
        omissions.push(on_node(view, &next.node, "others", reason));
    }
    for (node, reason) in survey.failures.iter().take(inventory::MAX_NAMED) {
        omissions.push(on_node(
            view,
            node,
            "unlisted",
            format!("its node {reason}, and may have further data"),
        ));
    }
    omissions.retain(|omission| parts.iter().all(|part| part.volume != omission.volume));
    omissions
}

/// Several nodes may have data under one name, so the part's name has the node's too.
fn on_node(view: &Tables, node: &NodeId, name: &str, reason: String) -> BackupPart {
    BackupPart {
        volume: format!("{name}@{}", node_name(view, node)).into(),
        stack: None,
        kind: VolumeKind::Named,
        place: view.node(node).map(|node| VolumeCopy::on(node)),
        operation: None,
        repository: 0,
        state: PartState::LeftOut(reason),
    }
}

/// The volumes that the scope owns or mounts. Their groups may have more.
pub fn volumes(view: &Tables, scope: &BackupScope) -> BTreeSet<VolumeName> {
    let owned = match scope {
        BackupScope::Volume(name) => return BTreeSet::from([name.clone()]),
        BackupScope::Service(_) => Vec::new(),
        BackupScope::Stack(stack) => view.volumes().by_owner(stack.as_str()).collect(),
        BackupScope::Everything => view.volumes().iter().collect(),
    };

    // A host path that no service mounts any more belongs to its machine again.
    let owned = owned.into_iter().filter(|volume| volume.has_data() && volume.kind.host_path().is_none());
    let mounted = services(view, scope).flat_map(|service| listing::used_by(view, service));
    owned.map(|volume| volume.id.clone()).chain(mounted).collect()
}

/// Returns whether the scope has neither services nor volumes any more.
pub fn is_gone(view: &Tables, scope: &BackupScope) -> bool {
    let exists = |name: &VolumeName| {
        view.volumes().get(name).is_some_and(|volume| volume.has_data())
            || group::of_volume(view, name).is_ok()
    };
    *scope != BackupScope::Everything
        && services(view, scope).next().is_none()
        && !volumes(view, scope).iter().any(exists)
}

pub fn stack_of<'a>(view: &'a Tables, scope: &'a BackupScope) -> Option<&'a str> {
    match scope {
        BackupScope::Everything => None,
        BackupScope::Stack(name) => Some(name.as_str()),
        BackupScope::Service(name) => view.services().by_name(name)?.spec.annotations.stack(),
        BackupScope::Volume(name) => view.volumes().get(name)?.owner.as_ref().map(StackName::as_str),
    }
}

pub(super) fn part(view: &Tables, name: &VolumeName, state: PartState) -> BackupPart {
    let volume = view.volumes().get(name);
    BackupPart {
        volume: name.clone(),
        stack: volume.and_then(|volume| volume.owner.clone()),
        kind: volume.map(|volume| volume.kind.clone()).unwrap_or_default(),
        place: volume.and_then(|volume| volume.current.clone()),
        operation: None,
        state,
        repository: 0,
    }
}

fn services<'a>(view: &'a Tables, scope: &'a BackupScope) -> impl Iterator<Item = &'a Service> {
    let lasting =
        view.services().iter().filter(|service| service.one_off.is_none() && !service.id.is_sandboxed());
    lasting.map(|service| &**service).filter(move |service| match scope {
        BackupScope::Everything => true,
        BackupScope::Stack(stack) => service.spec.annotations.stack() == Some(stack.as_str()),
        BackupScope::Service(name) => service.name() == name,
        BackupScope::Volume(_) => false,
    })
}

/// A host path within another one is saved with it.
fn saves(view: &Tables, group: &Group, name: &VolumeName) -> bool {
    let is_filled_path = |volume: &Volume| volume.has_data() && volume.kind.host_path().is_some();
    group.volumes.contains(name)
        || (group.followers.contains(name) && view.volumes().get(name).is_some_and(|it| is_filled_path(it)))
}

fn why_not(view: &Tables, name: &VolumeName, refusal: Option<Error>) -> PartState {
    let reason = match (view.volumes().get(name), refusal) {
        (None, Some(refusal)) => return PartState::Failed(refusal.to_string()),
        (Some(volume), _) if volume.released_copy().is_some() => {
            return PartState::Failed("it was released, and has no current copy".into());
        }
        (Some(volume), _) if volume.kind.is_whole_project() => "it is the directory of a project",
        (Some(volume), _) if !group::is_folder(volume) => NOT_ON_A_DISK,
        _ => "it has no data yet",
    };
    PartState::LeftOut(reason.into())
}

/// The mounts whose data the managers do not keep on one node.
fn uncopied_mounts<'a>(view: &'a Tables, service: &'a Service) -> impl Iterator<Item = BackupPart> {
    service.spec.task.container.mounts.iter().filter_map(move |mount| {
        let state = PartState::LeftOut(obstacle(view, service, mount)?.into());
        let name = match mount.source.as_str() {
            "" => format!("{}:{}", service.name(), mount.target),
            source => source.into(),
        };
        let stack = service.spec.annotations.stack().map(Into::into);
        Some(BackupPart {
            volume: name.into(),
            stack,
            kind: VolumeKind::Named,
            place: None,
            operation: None,
            state,
            repository: 0,
        })
    })
}

fn obstacle(view: &Tables, service: &Service, mount: &Mount) -> Option<&'static str> {
    if let Some(path) = mount.host_path() {
        let known = listing::used_by(view, service);
        let mut paths = known.iter().filter_map(|name| view.volumes().get(name)?.kind.host_path());
        let is_unknown = !mount.read_only && !paths.any(|known| affinity::overlap(known, path));
        return is_unknown.then_some("the swarm does not keep data at this host path");
    }

    let has_one_node = mount.source.is_empty()
        || affinity::of_mount(mount).is_some()
        || (mount.has_plain_name() && mount.affinity_label().is_none());
    let is_ephemeral =
        mount.source.is_empty() && !mount.read_only && service.spec.annotations.stack().is_none();
    match mount.kind {
        MountType::Volume if !mount.is_on_disk_of_node() => Some(NOT_ON_A_DISK),
        MountType::Volume if is_ephemeral => Some("it is unnamed, and ends with its task"),
        MountType::Volume if service.spec.mode.is_global() || !has_one_node => Some("each node has its own"),
        _ => None,
    }
}

fn nothing_to_save(view: &Tables, scope: &BackupScope, omissions: &[BackupPart]) -> Error {
    Error::Precondition(match omissions.first().map(|part| (&part.volume, &part.state)) {
        Some((name, PartState::Failed(reason) | PartState::LeftOut(reason))) => {
            format!("{scope} has nothing to back up ({name}: {reason})")
        }
        _ if services(view, scope).next().is_some() => format!("{scope} has no volumes to back up"),
        _ => format!("{scope} was not found"),
    })
}
