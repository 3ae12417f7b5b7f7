//! Adds to a backup the data that only the nodes can list: unused volumes, the volumes of global services, containers and
//! plugins, names that several nodes have, and other host paths. Each becomes a [`per_node`] record, and a group of its own.
//!
//! Invariant: a backup of everything names all live data in the nodes' `inventory`, and is complete only if it has saved
//! whatever is neither excluded nor disposable.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use proto::capabilities::Capability;
use proto::model::{
    Availability, Backup, BackupId, BackupPart, BackupScope, Node, NodeId, NodeState, PartState, VolumeCopy,
    VolumeName, is_cache,
};
use proto::volume::InventoryItem;
use raft_store::{Tables, Transaction};

use super::coverage::{self, DISPOSABLE, EXCLUDED, NOT_ON_A_DISK, PerNodeNames};
use super::{saving, targets};
use crate::features::copies::inventory::survey::{Questions, Survey};
use crate::features::copies::inventory::{self, Custody, Entry};
use crate::features::copies::state::group;
use crate::features::copies::state::per_node::{self, Storage};
use crate::rules::capabilities;
use crate::rules::volumes::disks;

/// The most volumes that this adds to one backup. Each is an operation, and a repository.
const MAX_VOLUMES: usize = 1000;

/// The nodes are asked once for each backup, so that it ends even if they keep creating volumes.
pub(super) fn is_due(view: &Tables, backup: &Backup) -> bool {
    backup.error.is_none()
        && !backup.parts.iter().any(|part| part.volume.is_per_node() && part.place.is_some())
        && coverage::has_remainder(view, &backup.scope)
}

/// They are the same for each scope, since the answers also say which records are obsolete.
pub(super) fn questions(view: &Tables) -> Questions {
    let everything = BackupScope::Everything;
    let mounted = coverage::mounted_per_node(view, &everything);
    let paths = mounted.filter(|data| data.name.as_str().starts_with('/'));
    let paths = Vec::from_iter(paths.map(|data| (data.node.clone(), data.name)));
    inventory::questions_for_backup(view, paths.into_iter())
}

pub(super) fn add(tx: &mut Transaction, id: &BackupId, survey: &Survey) {
    let Some(mut backup) = tx.backups().get(id).filter(|it| is_due(tx, it)).map(|it| Backup::clone(it))
    else {
        return;
    };
    // A recovered swarm finds the backup from which it came at this step.
    let Ok(target) = targets::find_writable(tx, &backup.target).cloned() else { return };

    let entries = inventory::all(tx, survey);
    forget_missing(tx, survey);
    let Plan { idle, mut wanted, mut omissions } = Planner::new(tx, survey, &backup).plan(entries);

    let surplus = wanted.split_off(wanted.len().min(MAX_VOLUMES));
    if let Some(next) = surplus.first() {
        let reason =
            format!("{} more volumes, which \"swarmctl volume ls --all-nodes\" shows", surplus.len());
        omissions.push(on_node(tx, "others", &next.node, coverage::lacking(tx, &backup.scope, reason)));
    }

    inventory::adopt(tx, &idle);
    for data in &wanted {
        per_node::record(tx, &data.id, data.path.as_deref(), &data.node);
    }

    let names = idle.iter().map(|entry| &entry.name).chain(wanted.iter().map(|data| &data.id));
    for name in names {
        let is_started = backup.parts.iter().any(|part| part.volume == *name && part.operation.is_some());
        let Some(group) = group::of_volume(tx, name).ok().filter(|_| !is_started) else { continue };

        // The managers had known no data under these names.
        let is_found =
            |part: &BackupPart| group.volumes.iter().any(|it| it.local_name() == part.volume.as_str());
        backup.parts.retain(|part| !(is_found(part) && is_without_data(part)));
        saving::add_group(tx, &mut backup, &target, &group);
    }

    backup.parts.extend(omissions);
    if backup.parts.is_empty() && backup.scope != BackupScope::Everything {
        backup.error = Some(format!("no node has any data of {}", backup.scope));
    }
    tx.update(backup);
}

const fn is_without_data(part: &BackupPart) -> bool {
    matches!(part.state, PartState::LeftOut(_))
        || (matches!(part.state, PartState::Failed(_)) && part.place.is_none())
}

/// Drops the records of data that its node no longer lists, whose node was removed, or that has got a placement.
fn forget_missing(tx: &mut Transaction, survey: &Survey) {
    let listed = BTreeSet::from_iter(survey.inventory().map(|(node, item)| (node, item.name.as_str())));
    let missing = per_node::records(tx).filter(|volume| {
        let is_unlisted = |node: &Node| {
            survey.reports.contains_key(&node.id) && !listed.contains(&(&node.id, volume.id.local_name()))
        };
        let followed = tx.volumes().get(&volume.id.local_name().into()).filter(|it| group::is_folder(it));
        let is_in_group = followed.is_some_and(|it| it.node() == volume.node());

        tx.volume_operations().by_volume(&volume.id).next().is_none()
            && disks::node_of(tx, volume)
                .is_none_or(|node| node.has_left() || is_unlisted(node) || is_in_group)
    });

    for id in Vec::from_iter(missing.map(|volume| volume.id.clone())) {
        per_node::forget(tx, &id);
    }
}

#[derive(Default)]
struct Plan {
    /// The volumes that become their services' current ones.
    idle: Vec<Entry>,
    wanted: Vec<Wanted>,
    omissions: Vec<BackupPart>,
}

struct Wanted {
    id: VolumeName,
    node: Node,
    path: Option<String>,
}

struct Planner<'a> {
    view: &'a Tables,
    survey: &'a Survey,
    backup: &'a Backup,
    names: PerNodeNames,
    items: BTreeMap<(&'a NodeId, &'a str), &'a InventoryItem>,
    /// The data to which tasks of the scope write.
    mounted: BTreeMap<(&'a NodeId, VolumeName), Storage>,
    plan: Plan,
}

impl<'a> Planner<'a> {
    fn new(view: &'a Tables, survey: &'a Survey, backup: &'a Backup) -> Self {
        let mut mounted = BTreeMap::new();
        for it in coverage::mounted_per_node(view, &backup.scope) {
            // One service that needs the data is enough.
            let storage = mounted.entry((it.node, it.name)).or_insert(it.storage);
            if *storage == Storage::Disposable {
                *storage = it.storage;
            }
        }

        Self {
            view,
            survey,
            backup,
            names: PerNodeNames::of(view, &backup.scope),
            items: survey.inventory().map(|(node, item)| ((node, item.name.as_str()), item)).collect(),
            mounted,
            plan: Plan::default(),
        }
    }

    fn plan(mut self, mut entries: Vec<Entry>) -> Plan {
        // Volumes that nothing uses are the first to go without a backup.
        entries.sort_by_key(|entry| entry.custody == Custody::Unused);
        for entry in entries {
            self.add(entry);
        }

        self.plan.omissions.truncate(inventory::MAX_NAMED);
        self.add_silent_nodes();
        self.plan
    }

    fn add(&mut self, entry: Entry) {
        let Some(node) = self.view.node(&entry.node).filter(|node| !node.has_left()) else { return };
        if matches!(entry.custody, Custody::SideCopy(_)) || entry.name.is_sandboxed() {
            return;
        }

        // A host path may contain an `@` too.
        let stored = self.view.volumes().get(&entry.name).filter(|it| it.id.is_per_node() && it.has_data());
        let name = if stored.is_some() { entry.name.local_name() } else { entry.name.as_str() };
        let item = self.items.get(&(&node.id, name)).copied();
        let path = match item {
            Some(item) if !item.path.is_empty() => Some(item.path.as_str()),
            Some(_) => Some(name).filter(|name| name.starts_with('/')),
            // The node has not answered, so the attempt to save this record will say why.
            None if stored.is_some() => stored.and_then(|volume| volume.kind.host_path()),
            None => return,
        };

        let id = per_node::record_name(self.view, name, node);
        if !self.names.contain(&id) || self.is_covered(&node.id, name, path) {
            return;
        }

        match self.obstacle(&entry, &id, node, item) {
            // The omission of the whole name says it all.
            Some(PartState::LeftOut(_)) if self.backup.parts.iter().any(|it| it.volume.as_str() == name) => {}
            Some(state) => self.plan.omissions.push(on_node(self.view, name, node, state)),
            None if matches!(entry.custody, Custody::Idle { .. }) && path.is_none() => {
                self.plan.idle.push(entry);
            }
            None => self.plan.wanted.push(Wanted { id, node: Node::clone(node), path: path.map(Into::into) }),
        }
    }

    /// Returns whether the backup has dealt with the data under another name, or with a folder around it.
    fn is_covered(&self, node: &NodeId, name: &str, path: Option<&str>) -> bool {
        let is_within = |outer: Option<&str>| {
            path.zip(outer).is_some_and(|(own, outer)| Path::new(own).starts_with(outer))
        };
        let covers = |part: &BackupPart| {
            let is_here = part.place.as_ref().is_some_and(|place| disks::is_on(self.view, place, node));
            let is_tried = !matches!(part.state, PartState::LeftOut(_));
            match &part.state {
                PartState::Unsavable(_) => part.volume.as_str() == name,
                _ if part.volume.as_str() == name => is_here && is_tried,
                _ => {
                    is_here
                        && is_within(part.kind.host_path())
                        && (is_tried || per_node::is_excluded(self.view, &part.volume))
                }
            }
        };

        self.backup.parts.iter().any(covers)
            || self.plan.wanted.iter().any(|other| other.node.id == *node && is_within(other.path.as_deref()))
    }

    fn obstacle(
        &self,
        entry: &Entry,
        id: &VolumeName,
        node: &Node,
        item: Option<&InventoryItem>,
    ) -> Option<PartState> {
        let scope = &self.backup.scope;
        let left_out = |reason: &str| Some(PartState::LeftOut(reason.into()));
        let storage = self.mounted.get(&(&node.id, VolumeName::from(id.local_name()))).copied();

        if coverage::is_excluded(self.view, scope, id) {
            return left_out(EXCLUDED);
        }
        if storage == Some(Storage::Disposable) || item.is_some_and(|item| self.is_disposable(item)) {
            return left_out(DISPOSABLE);
        }
        if item.is_some_and(|item| is_cache(&item.unnamed_at)) {
            return left_out("it is a cache");
        }
        if item.is_some_and(|item| item.is_out_of_reach) {
            let is_written = storage.is_some() || matches!(entry.custody, Custody::Container { .. });
            return if is_written {
                Some(coverage::out_of_reach(self.view, scope, id))
            } else {
                left_out(NOT_ON_A_DISK)
            };
        }

        let is_able =
            node.can(Capability::SafeData) && capabilities::check(self.view, Capability::SafeData).is_ok();
        let is_idle = matches!(entry.custody, Custody::Idle { .. }) && node.can(Capability::VolumeCopies);
        let reason = "its node or a manager is too old: run \"swarmctl swarm upgrade\"";
        (!is_able && !is_idle).then(|| coverage::lacking(self.view, scope, reason.into()))
    }

    /// Only the managers know why an unnamed volume ends with its task.
    fn is_disposable(&self, item: &InventoryItem) -> bool {
        let task = self.view.task(&item.task_id.as_str().into()).filter(|_| item.ends_with_task);
        task.is_some_and(|task| {
            let mut unnamed = task.spec.container.mounts.iter().filter(|mount| mount.source.is_empty());
            task.service_annotations.is_disposable() || unnamed.any(|mount| mount.is_disposable())
        })
    }

    fn add_silent_nodes(&mut self) {
        let scope = &self.backup.scope;
        for (id, reason) in self.survey.failures.iter().take(inventory::MAX_NAMED) {
            let is_concerned =
                *scope == BackupScope::Everything || self.mounted.keys().any(|(node, _)| *node == id);
            let Some(node) = self.view.node(id).filter(|_| is_concerned) else { continue };

            let reason = format!("its node {reason}, and may have further data");
            let is_off_on_purpose =
                node.status.state == NodeState::Down && node.availability() == Availability::Drain;
            let state = if is_off_on_purpose {
                PartState::LeftOut(reason)
            } else {
                coverage::lacking(self.view, scope, reason)
            };
            self.plan.omissions.push(on_node(self.view, "unlisted", node, state));
        }
    }
}

fn on_node(view: &Tables, name: &str, node: &Node, state: PartState) -> BackupPart {
    let id = per_node::record_name(view, name, node);
    BackupPart { place: Some(VolumeCopy::on(node)), ..coverage::part(view, &id, state) }
}
