//! Says which data has a standby or a backup, and finds the data that has neither, or less than its predecessor had.
//!
//! Pure: only the store goes in. It does not know the volumes of containers until a backup has asked the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::SystemTime;

use proto::model::{BackupOrigin, BackupScope, BackupState, Volume, VolumeKind, VolumeName};
use raft_store::Tables;

use super::backups::{coverage, lapses};
use super::state::group;
use super::state::per_node::{self, Storage};
use crate::rules::volumes::{affinity, listing};

pub struct Protections<'a> {
    view: &'a Tables,
    /// The volumes that schedules save.
    scheduled: BTreeSet<VolumeName>,
    last_backups: BTreeMap<&'a VolumeName, SystemTime>,
}

/// Data with neither a standby nor a backup.
pub struct Unprotected<'a> {
    pub name: VolumeName,
    pub subject: String,
    pub stack: Option<&'a str>,
    pub means: Means,
}

/// The means that could protect some data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Means {
    BackupOrStandby,
    Backup,
    /// Only the tools of its storage.
    Neither,
}

/// A volume in use that lacks a protection which an older, unused volume of its stack still has.
pub struct Weakened<'a> {
    pub volume: &'a Volume,
    pub predecessor: &'a Volume,
    pub lacks: Protection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    Standby,
    Schedule,
}

/// Returns whether the user has begun to protect data, so that unprotected data is probably an oversight.
pub fn is_expected(view: &Tables) -> bool {
    !view.backup_targets().is_empty() || view.volumes().with_standby_policy().next().is_some()
}

impl<'a> Protections<'a> {
    pub fn of(view: &'a Tables) -> Self {
        let mut scheduled = coverage::scheduled(view);
        let placed = scheduled.iter().filter(|name| view.volumes().get(name).is_some_and(|it| it.has_data()));
        let is_everything = view.backup_schedules().iter().any(|it| it.scope == BackupScope::Everything);
        if !is_everything && !scheduled.is_empty() {
            let groups = group::of_volumes(view, placed.cloned().collect()).unwrap_or_default();
            scheduled.extend(groups.into_iter().flat_map(|group| group.volumes));
        }

        let mut last_backups = BTreeMap::new();
        for backup in view.backups().newest_first() {
            if backup.state != BackupState::Removing && backup.origin != BackupOrigin::Imported {
                for (part, _) in backup.saved() {
                    last_backups.entry(&part.volume).or_insert(backup.started_at);
                }
            }
        }
        Self { view, scheduled, last_backups }
    }

    /// For a name that each node has for itself, this is the oldest of their last backups.
    pub fn last_backup(&self, name: &VolumeName) -> Option<SystemTime> {
        if let Some(time) = self.last_backups.get(name) {
            return Some(*time);
        }
        let from_name = self.last_backups.range::<&VolumeName, _>(name..);
        let alike = from_name.take_while(|(id, _)| id.as_str().starts_with(name.as_str()));
        let present =
            alike.filter(|(id, _)| id.local_name() == name.as_str() && self.view.volumes().get(id).is_some());
        present.map(|(_, time)| *time).min()
    }

    pub fn unprotected(&self) -> Vec<Unprotected<'a>> {
        let mut all = BTreeMap::new();
        for data in self.unprotected_volumes().chain(self.unprotected_per_node()) {
            all.entry(data.name.clone()).or_insert(data);
        }
        all.into_values().collect()
    }

    fn unprotected_volumes(&self) -> impl Iterator<Item = Unprotected<'a>> {
        let view = self.view;
        let users = listing::users(view);
        let bare = view.volumes().iter().filter(move |volume| {
            needs_protection(view, volume, users.contains_key(&volume.id))
                && !volume.has_standby()
                && !self.scheduled.contains(&volume.id)
                && !self.last_backups.contains_key(&volume.id)
                // It is too late, and the remedy for its node comes first.
                && listing::outage(view, volume).is_none()
        });

        bare.map(|volume| Unprotected {
            name: volume.id.clone(),
            subject: listing::subject(volume),
            stack: volume.owner.as_ref().map(|owner| owner.as_str()),
            means: if volume.kind.is_in_place() { Means::Backup } else { Means::BackupOrStandby },
        })
    }

    fn unprotected_per_node(&self) -> Vec<Unprotected<'a>> {
        let view = self.view;
        let scopes = BTreeSet::from_iter(view.backup_schedules().iter().map(|schedule| &schedule.scope));
        let mut found = Vec::new();

        for service in view.services().iter().filter(|it| it.one_off.is_none() && !it.id.is_sandboxed()) {
            let stack = service.spec.annotations.stack();
            for data in per_node::of_service(view, service).filter(|data| data.holds_data) {
                let Some(node) = view.node(data.node) else { continue };
                let id = per_node::record_name(view, data.name.as_str(), node);
                let is_scheduled = scopes.iter().any(|scope| match scope {
                    BackupScope::Everything => true,
                    BackupScope::Stack(name) => stack == Some(name.as_str()),
                    BackupScope::Service(name) => service.name() == name,
                    BackupScope::Volume(name) => *name == data.name || *name == id,
                });

                let means = if data.storage == Storage::Node { Means::Backup } else { Means::Neither };
                let is_saved =
                    means == Means::Backup && (is_scheduled || self.last_backups.contains_key(&id));
                if !is_saved && !per_node::is_excluded(view, &id) {
                    let kind = if data.name.as_str().starts_with('/') { "path" } else { "volume" };
                    let subject = format!("{kind} {} of service {}", data.name, service.name());
                    found.push(Unprotected { name: data.name, subject, stack, means });
                }
            }
        }
        found
    }

    pub fn weakened(&self) -> Vec<Weakened<'a>> {
        let view = self.view;
        let with_schedule = view.backup_schedules().iter().filter_map(|schedule| match &schedule.scope {
            BackupScope::Volume(name) => Some((&**view.volumes().get(name)?, Protection::Schedule)),
            _ => None,
        });
        let with_standby =
            view.volumes().with_standby_policy().map(|volume| (&**volume, Protection::Standby));
        let protected =
            Vec::from_iter(with_standby.chain(with_schedule).filter(|(it, _)| it.owner.is_some()));
        if protected.is_empty() {
            return Vec::new();
        }

        let users = listing::users(view);
        let mut weakened = Vec::<Weakened<'a>>::new();
        for (predecessor, lacks) in
            protected.into_iter().filter(|(volume, _)| !users.contains_key(&volume.id))
        {
            let of_stack = predecessor.owner.iter().flat_map(|stack| view.volumes().by_owner(stack.as_str()));
            for volume in of_stack.filter(|it| it.meta.created_at > predecessor.meta.created_at) {
                let has_it = match lacks {
                    Protection::Standby => volume.has_standby(),
                    Protection::Schedule => self.scheduled.contains(&volume.id),
                };
                let is_new =
                    weakened.iter().all(|other| other.volume.id != volume.id || other.lacks != lacks);
                if !has_it && is_new && users.contains_key(&volume.id) && needs_protection(view, volume, true)
                {
                    weakened.push(Weakened { volume, predecessor, lacks });
                }
            }
        }
        weakened
    }
}

/// Returns whether the volume is data in its own right that a group could copy, and that nobody has excluded.
pub fn needs_protection(view: &Tables, volume: &Volume, is_used: bool) -> bool {
    let is_own_data = match &volume.kind {
        VolumeKind::Named | VolumeKind::ProjectFolder { .. } => true,
        VolumeKind::Unnamed(mount) => view
            .services()
            .by_name(&mount.service)
            .is_none_or(|it| !affinity::is_file_of_replica(volume, &it.spec)),
        // A host path that no service mounts any more belongs to its machine again.
        VolumeKind::HostPath { .. } | VolumeKind::SlotPath(_) => {
            is_used && !is_within_another_path(view, volume)
        }
    };
    is_own_data
        && volume.holds_data()
        && group::is_folder(volume)
        && !volume.is_excluded
        && !volume.id.is_per_node()
        && !volume.id.is_sandboxed()
}

fn is_within_another_path(view: &Tables, volume: &Volume) -> bool {
    let contains_it = |outer: &Volume| {
        let paths = outer.kind.host_path().zip(volume.kind.host_path());
        let is_above = paths.is_some_and(|(above, own)| above != own && Path::new(own).starts_with(above));
        is_above
            && outer.owner == volume.owner
            && !outer.id.is_per_node()
            && outer.has_data()
            && group::is_folder(outer)
    };
    volume.node().into_iter().flat_map(|node| view.volumes().by_node(node)).any(|outer| contains_it(outer))
}

impl Protection {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Standby => "standby",
            Self::Schedule => "backup schedule",
        }
    }

    /// The command that gives a volume this protection, as `model` has it.
    pub fn command(self, view: &Tables, name: &VolumeName, model: &Volume) -> String {
        let name = shell_word::quote(name.as_str());
        let scope = BackupScope::Volume(model.id.clone());
        match view.backup_schedules().iter().find(|it| self == Self::Schedule && it.scope == scope) {
            Some(schedule) => {
                format!("swarmctl backup create --volume {name} {}", lapses::flags(&schedule.spec))
            }
            None => {
                let count = model.standby.as_ref().map_or(1, |policy| policy.count);
                format!("swarmctl volume update --standby {count} {name}")
            }
        }
    }
}
