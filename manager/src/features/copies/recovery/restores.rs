//! Chooses a backup and a node for each lost volume, and starts the restores.
//!
//! Invariant: the volumes of a group come from one backup, and never replace data that a node still has.

use proto::capabilities::Capability;
use proto::model::{
    Backup, BackupState, CopyPurpose, Node, NodeState, PartState, Recovery, Volume, VolumeCopy, VolumeName,
};
use raft_store::{Tables, Transaction};

use super::succession::usable_nodes;
use crate::error::Error;
use crate::features::copies::backups::{records, restoring};
use crate::features::copies::operations::describe::volume_names;
use crate::features::copies::state::group::{self, Group};
use crate::features::copies::state::{choice, per_node, side_copies};
use crate::rules::placement::is_eligible;
use crate::rules::volumes::losses::{self, Losses};
use crate::rules::volumes::{disks, listing};

pub(super) struct Plan {
    pub backup: Backup,
    pub volumes: Vec<VolumeName>,
    pub node: Node,
}

/// Starts the restores that are possible, and lets all other tasks run. Returns a sentence for each restore.
pub(super) fn start(tx: &mut Transaction) -> Result<Vec<String>, Error> {
    let losses = Losses::require(tx)?;
    let recovery = Recovery { holds_all_tasks: false, ..losses.recovery.clone() };

    let mut notes = Vec::new();
    for volume in Vec::from_iter(losses.volumes().cloned()) {
        let Ok(Plan { backup, volumes, node }) = plan(Losses::require(tx)?, &volume) else { continue };
        if volumes.iter().any(|name| tx.volume_operations().by_volume(name).next().is_some()) {
            continue;
        }

        let names = Vec::from_iter(volumes.iter().map(|name| (name.clone(), name.clone())));
        restoring::start(tx, &backup, &names, &node.id, None)?;
        notes.push(format!(
            "Restoring {} on {} from backup {} of {}.",
            volume_names(&volumes),
            node.name(),
            backup.id.short(),
            humantime::format_rfc3339_seconds(records::date(tx, &backup))
        ));
    }

    let lost = per_node::records(tx).filter(|it| {
        it.current.as_ref().is_some_and(|copy| Losses { view: tx, recovery: &recovery }.has_copy(copy))
    });
    for volume in Vec::from_iter(lost.cloned()) {
        notes.extend(start_per_node(tx, &recovery, &volume)?);
    }

    losses::record(tx, Some(recovery));
    Ok(notes)
}

/// The data that a node had for itself goes only to the machine that takes its place.
fn start_per_node(
    tx: &mut Transaction,
    recovery: &Recovery,
    volume: &Volume,
) -> Result<Option<String>, Error> {
    let name = &volume.id;
    let Some(backup) = source(tx, &recovery.target, volume).map(|(backup, _)| backup.clone()) else {
        return Ok(None);
    };

    let is_bound = backup.parts.iter().any(|part| part.volume == *name && per_node::is_bound_to_node(part));
    let successor = volume.node().and_then(|lost| tx.node(recovery.former_nodes.get(lost)?.as_ref()?));
    let Some(node) = successor.filter(|node| node.can(Capability::SafeData) && !is_bound).cloned() else {
        let name = shell_word::quote(name.as_str());
        return Ok(Some(format!(
            "{name} has belonged to its node alone: \"swarmctl backup restore --volume {name} --node NODE\" \
             brings it back."
        )));
    };

    per_node::forget(tx, name);
    let new_name = per_node::record_name(tx, name.local_name(), &node);
    restoring::start(tx, &backup, &[(name.clone(), new_name)], &node.id, None)?;
    Ok(Some(format!("Restoring {name} on {} from backup {}.", node.name(), backup.id.short())))
}

/// Plans the restore of a lost volume's group. The error tells the user what to do instead.
pub(super) fn plan(losses: Losses<'_>, volume: &Volume) -> Result<Plan, String> {
    let view = losses.view;
    if let Some(advice) = surviving_copy(view, volume) {
        return Err(advice);
    }

    let (backup, group) =
        source(view, &losses.recovery.target, volume).ok_or_else(|| no_backup(view, volume))?;
    if let Some(advice) = side_copies::stored(view, &group.volumes).find_map(|it| surviving_copy(view, it)) {
        return Err(advice);
    }

    let node = destination(losses, &group).ok_or_else(|| {
        format!(
            "no node meets the constraints of all services with {}: add or label one",
            listing::subject(volume)
        )
    })?;
    let volumes = group.volumes.into_iter().filter(|name| backup.snapshot(name).is_some()).collect();
    Ok(Plan { backup: backup.clone(), volumes, node: node.clone() })
}

/// Returns the volume's group with its last good backup, unless that lacks the volume.
pub(super) fn source<'a>(view: &'a Tables, target: &str, volume: &Volume) -> Option<(&'a Backup, Group)> {
    let group = group::of_volume(view, &volume.id).ok()?;
    let has_group = |backup: &Backup| {
        let mut parts = backup.parts.iter().filter(|part| group.volumes.contains(&part.volume));
        parts.all(|part| {
            matches!(part.state, PartState::Saved(_) | PartState::LeftOut(_) | PartState::Unsavable(_))
        }) && group.volumes.iter().any(|name| backup.snapshot(name).is_some())
    };

    let usable = view.backups().iter().filter(|it| it.target == target && it.state != BackupState::Removing);
    let backup = usable
        .filter(|it| has_group(it))
        .max_by_key(|it| (!records::has_failed_verification(it), it.started_at))?;

    let is_included = backup.snapshot(&volume.id).is_some() || group.followers.contains(&volume.id);
    is_included.then_some((&**backup, group))
}

/// Prefers the lost node's successor, and then the node with the fewest volumes.
fn destination<'a>(losses: Losses<'a>, group: &Group) -> Option<&'a Node> {
    let view = losses.view;
    let successor = losses.recovery.former_nodes.get(&group.node).and_then(Option::as_ref);
    let services = Vec::from_iter(group.services.iter().filter_map(|id| view.service(id)));

    usable_nodes(view)
        .filter(|node| services.iter().all(|service| is_eligible(view, &service.spec.task, node)))
        .min_by_key(|node| (Some(&node.id) != successor, view.volumes().by_node(&node.id).count()))
}

/// The volume may have moved since the snapshot, or have had a standby. Only the user knows which data is right.
fn surviving_copy(view: &Tables, volume: &Volume) -> Option<String> {
    if volume.is_undecided() {
        return Some(choice::question(view, volume));
    }

    let name = &volume.id;
    let holder = |copy: &VolumeCopy| {
        disks::holder(view, copy).filter(|node| node.status.state == NodeState::Ready).map(Node::name)
    };

    let (node, command) = if let Some(node) = volume.former.iter().find_map(holder) {
        (node, format!("place {name} {node}"))
    } else {
        let mut found = volume.side_copies.iter().filter(|copy| copy.purpose == CopyPurpose::Found);
        found.find_map(|copy| Some((holder(&copy.place)?, format!("revert {name} {}", copy.id))))?
    };
    Some(format!(
        "node {node} has a copy of {} that may be newer than any backup: use it with \"swarmctl volume \
         {command}\", or run \"swarmctl backup restore --volume {name} --node {node}\"",
        listing::subject(volume)
    ))
}

fn no_backup(view: &Tables, volume: &Volume) -> String {
    let name = &volume.id;
    let node = volume.current.as_ref().map_or("", |copy| disks::hostname(view, copy));
    format!(
        "{} of the lost node {node} has no backup: put its data on a node and run \"swarmctl volume place {name} \
         NODE\", or do without the data by \"swarmctl volume release {name}\"",
        listing::subject(volume)
    )
}
