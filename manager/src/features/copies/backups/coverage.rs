//! Decides what a backup of a scope saves, and says why it cannot save the rest.
//!
//! Invariant: each volume and each writable mount of the scope ends up in a group or in an omission, or is left to
//! `remainder`, which asks the nodes.

use std::collections::{BTreeMap, BTreeSet};

use proto::capabilities::Capability;
use proto::model::{
    BackupPart, BackupScope, Mount, MountType, PartState, Service, StackName, Volume, VolumeName,
};
use raft_store::Tables;

use crate::error::Error;
use crate::features::copies::state::group::{self, Group};
use crate::features::copies::state::per_node::{self, Mounted, Storage};
use crate::rules::capabilities;
use crate::rules::volumes::listing;

pub(super) const NOT_ON_A_DISK: &str = "it is on a file server, on a device or in memory";
pub(super) const EXCLUDED: &str = "it is excluded";
pub(super) const DISPOSABLE: &str = "it has the affinity none";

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
        if is_excluded(view, scope, &name) {
            omissions.insert(name.clone(), part(view, &name, PartState::LeftOut(EXCLUDED.into())));
        } else if !name.is_per_node() && !groups.iter().any(|group| saves(view, group, &name)) {
            match group::of_volume(view, &name) {
                Ok(group) if saves(view, &group, &name) => groups.push(group),
                other => {
                    let state = why_not(view, &name, other.err());
                    omissions.entry(name.clone()).or_insert_with(|| part(view, &name, state));
                }
            }
        }
    }
    for group in &mut groups {
        group.volumes.retain(|name| !is_excluded(view, scope, name));
    }
    groups.retain(|group| !group.volumes.is_empty());

    for Mounted { name, storage, .. } in mounted_per_node(view, scope) {
        let state = match storage {
            _ if is_excluded(view, scope, &name) => Some(PartState::LeftOut(EXCLUDED.into())),
            Storage::Disposable => Some(PartState::LeftOut(DISPOSABLE.into())),
            Storage::OutOfReach => Some(out_of_reach(view, scope, &name)),
            Storage::Node => None,
        };
        match state {
            Some(state) => omissions.insert(name.clone(), part(view, &name, state)),
            None => omissions.remove(&name),
        };
    }

    omissions.retain(|name, _| !groups.iter().any(|group| group.volumes.contains(name)));
    let omissions = Vec::from_iter(omissions.into_values());
    if groups.is_empty() && !has_remainder(view, scope) {
        return Err(nothing_to_save(view, scope, &omissions));
    }
    Ok(Coverage { groups, omissions })
}

/// Returns whether nodes may have data of the scope that is in no group.
pub fn has_remainder(view: &Tables, scope: &BackupScope) -> bool {
    let is_on_a_node = |name: &VolumeName| {
        let names_node = |(_, node): (&str, &str)| {
            view.nodes().iter().any(|it| it.name() == node || it.id.as_str() == node)
        };
        name.split_node().is_some_and(names_node)
            || per_node::records(view).any(|it| it.id.local_name() == name.as_str())
    };
    match scope {
        BackupScope::Everything => true,
        BackupScope::Volume(name) if is_on_a_node(name) => true,
        _ => mounted_per_node(view, scope).any(|mounted| mounted.storage == Storage::Node),
    }
}

/// The data of the scope that tasks write to, and that is in no group.
pub(super) fn mounted_per_node<'a>(
    view: &'a Tables,
    scope: &'a BackupScope,
) -> impl Iterator<Item = Mounted<'a>> {
    let (users, name) = match scope {
        BackupScope::Volume(name) => (&EVERYTHING, Some(name)),
        _ => (scope, None),
    };
    let mounted = services(view, users).flat_map(move |service| per_node::of_service(view, service));
    mounted.filter(move |mounted| name.is_none_or(|name| mounted.name == *name))
}

static EVERYTHING: BackupScope = BackupScope::Everything;

/// The records of [`per_node`] data that a backup of the scope saves.
pub fn per_node_volumes(view: &Tables, scope: &BackupScope) -> BTreeSet<VolumeName> {
    let mut records = BTreeSet::from_iter(per_node::records(view).map(|volume| volume.id.clone()));
    if !records.is_empty() {
        let names = PerNodeNames::of(view, scope);
        records.retain(|id| names.contain(id) && !is_excluded(view, scope, id));
    }
    records
}

/// The names under which a scope has data on any node.
pub(super) struct PerNodeNames(Option<BTreeSet<VolumeName>>);

impl PerNodeNames {
    pub fn of(view: &Tables, scope: &BackupScope) -> Self {
        Self(match scope {
            BackupScope::Everything => None,
            BackupScope::Volume(name) => Some(BTreeSet::from([name.clone()])),
            _ => Some(mounted_per_node(view, scope).map(|mounted| mounted.name).collect()),
        })
    }

    pub fn contain(&self, id: &VolumeName) -> bool {
        self.0
            .as_ref()
            .is_none_or(|names| names.contains(id) || names.contains(&VolumeName::from(id.local_name())))
    }
}

/// A backup that names the volume saves it all the same.
pub(super) fn is_excluded(view: &Tables, scope: &BackupScope, name: &VolumeName) -> bool {
    let is_named =
        matches!(scope, BackupScope::Volume(own) if own == name || own.as_str() == name.local_name());
    !is_named && per_node::is_excluded(view, name)
}

/// Only a backup of everything promises to have all data.
pub(super) fn lacking(view: &Tables, scope: &BackupScope, reason: String) -> PartState {
    if *scope == BackupScope::Everything && capabilities::check(view, Capability::SafeData).is_ok() {
        PartState::Unsavable(reason)
    } else {
        PartState::LeftOut(reason)
    }
}

pub(super) fn out_of_reach(view: &Tables, scope: &BackupScope, name: &VolumeName) -> PartState {
    let command = format!("swarmctl volume update --exclude {}", shell_word::quote(name.as_str()));
    let reason = format!(
        "it is on a file server, on a device or with a plugin: use that storage's tools, and run \"{command}\""
    );
    lacking(view, scope, reason)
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
    let owned = owned.filter(|volume| !volume.id.is_per_node());
    let mounted = services(view, scope).flat_map(|service| listing::used_by(view, service));
    owned.map(|volume| volume.id.clone()).chain(mounted).collect()
}

/// The volumes that any schedule saves. Their groups may have more.
pub fn scheduled(view: &Tables) -> BTreeSet<VolumeName> {
    let mut names = BTreeSet::new();
    for scope in view.backup_schedules().iter().map(|schedule| &schedule.scope) {
        names.extend(volumes(view, scope).into_iter().filter(|name| !is_excluded(view, scope, name)));
        names.extend(per_node_volumes(view, scope));
    }
    names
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
        && !has_remainder(view, scope)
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

/// The named volumes that are in no group, unless a node turns out to have data under their name.
fn uncopied_mounts<'a>(view: &'a Tables, service: &'a Service) -> impl Iterator<Item = BackupPart> {
    let named =
        service.spec.task.container.mounts_of(MountType::Volume).filter(|mount| mount.has_plain_name());
    named.filter_map(move |mount| {
        let state = PartState::LeftOut(obstacle(service, mount)?.into());
        let stack = service.spec.annotations.stack().map(Into::into);
        Some(BackupPart { stack, ..part(view, &mount.source.as_str().into(), state) })
    })
}

fn obstacle(service: &Service, mount: &Mount) -> Option<&'static str> {
    if mount.host_path().is_some() {
        None
    } else if !mount.is_on_disk_of_node() {
        Some(NOT_ON_A_DISK)
    } else if mount.is_disposable() {
        Some(DISPOSABLE)
    } else {
        service.spec.mode.is_global().then_some("no task has written to it")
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
