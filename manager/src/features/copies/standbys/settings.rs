//! Changes the settings of a volume, for `volume update` and for deploys.

use std::time::SystemTime;

use proto::capabilities::Capability;
use proto::model::{
    CopyOptions, CopySettings, FreezeOptions, StandbyPolicy, Volume, VolumeKind, VolumeName, VolumeSettings,
};
use proto::units;
use raft_store::{Tables, Transaction};

use super::{inheritance, status};
use crate::error::{Error, enumerate};
use crate::features::copies::standbys::obstacles;
use crate::features::copies::state::group::{self, Group};
use crate::features::copies::state::standbys::{groups, records};
use crate::features::copies::state::{per_node, side_copies};
use crate::rules::capabilities;
use crate::rules::volumes::{edit, listing};

/// The name of a host path contains the path.
const MAX_NAME_BYTES: usize = 4400;

pub fn of(volume: &Volume) -> VolumeSettings {
    VolumeSettings {
        copies: Some(volume.copy_settings.clone()),
        standby: Some(policy(volume)),
        is_excluded: Some(volume.is_excluded),
    }
}

pub fn applied(volume: &Volume, settings: &VolumeSettings) -> Volume {
    let mut changed = volume.clone();
    if let Some(copies) = &settings.copies {
        changed.copy_settings = copies.clone();
    }
    if let Some(policy) = &settings.standby {
        changed.standby = (policy.count > 0).then(|| Box::new(policy.clone()));
    }
    changed.is_excluded = settings.is_excluded.unwrap_or(volume.is_excluded);
    changed
}

/// Serves `volume update`, and returns warnings. After an error, the caller must discard the transaction.
pub fn update(
    tx: &mut Transaction,
    name: &VolumeName,
    settings: &VolumeSettings,
) -> Result<Vec<String>, Error> {
    capabilities::check(tx, Capability::VolumeCopies)?;
    if let Some(is_excluded) = settings.is_excluded {
        exclude(tx, name, is_excluded)?;
        if settings.copies.is_none() && settings.standby.is_none() {
            return Ok(conflict_with_file(tx, name).into_iter().collect());
        }
    }

    let group = group::of_volume(tx, name)?;
    if settings.standby.as_ref().is_some_and(|policy| policy.count > 0) && name.is_per_node() {
        return Err(Error::Precondition(format!(
            "each node has its own {}, so only a backup can protect it",
            name.local_name()
        )));
    }
    if !group.volumes.contains(name) {
        return Err(Error::Precondition(format!("volume {name} has no data of its own on a node's disk")));
    }
    group.pin(tx);

    let before = tx.volumes().get(name).cloned().ok_or_else(|| Error::not_found("volume", name))?;
    let after = applied(&before, settings);
    check_names(tx, &group, &before, &after)?;
    check_inheritance(tx, &before, &after)?;
    let shortening = has_shorter_history(&before, &after).then(|| {
        format!("the next refresh deletes the points of volume {name} that the new setting no longer covers")
    });
    save(tx, after, settings);
    check_group(tx, name)?;

    let warnings = warnings(tx, name, tx.now()).into_iter().chain(shortening);
    Ok(warnings.chain(conflict_with_file(tx, name)).collect())
}

/// Any data can be excluded, even if no operation could copy it.
fn exclude(tx: &mut Transaction, name: &VolumeName, is_excluded: bool) -> Result<(), Error> {
    capabilities::check(tx, Capability::SafeData)?;
    let stored = tx.volumes().get(name).map(|stored| Volume::clone(stored));
    if stored.is_none() && !is_known(tx, name) {
        return Err(Error::Precondition(format!(
            "the managers know no volume {name}: for one that only a node has, write {name}@NODE"
        )));
    }

    let volume = stored.unwrap_or_else(|| Volume::new(name.clone(), VolumeKind::Named));
    if volume.is_excluded != is_excluded {
        edit::save(tx, Volume { is_excluded, ..volume });
    }
    Ok(())
}

fn is_known(view: &Tables, name: &VolumeName) -> bool {
    if let Some((local, node)) = name.split_node().filter(|_| name.as_str().len() <= MAX_NAME_BYTES)
        && view.nodes().iter().any(|it| it.name() == node || it.id.as_str() == node)
    {
        return !local.is_empty();
    }
    let mut mounted = view.services().iter().flat_map(|service| per_node::of_service(view, service));
    mounted.any(|data| data.name == *name)
        || listing::users(view).contains_key(name)
        || per_node::records(view).any(|volume| volume.id.local_name() == name.as_str())
}

/// The stack would give the volume its standby again at once.
fn check_inheritance(view: &Tables, before: &Volume, after: &Volume) -> Result<(), Error> {
    let loses_standby = before.standby.is_some() && after.standby.is_none();
    match &after.owner {
        Some(stack) if loses_standby && inheritance::policy_for(view, after).is_some() => {
            Err(Error::Precondition(format!(
                "stack {stack} asks for a standby of all its volumes: give this one \"standby: 0\" in the file, or add \
                 --exclude if it needs no backup either"
            )))
        }
        _ => Ok(()),
    }
}

/// Stores a volume to which `settings` were applied. A history of 0 also deletes earlier standbys' histories.
pub fn save(tx: &mut Transaction, volume: Volume, settings: &VolumeSettings) {
    let name = volume.id.clone();
    let ids = Vec::from_iter(volume.side_copies.iter().map(|copy| copy.id.clone()));
    edit::save(tx, volume);

    let wants_none = settings.standby.as_ref().is_some_and(|policy| policy.history.keep.is_zero());
    if wants_none && groups::of(tx, &name).is_none_or(|group| group.policy.history.keep.is_zero()) {
        ids.iter().for_each(|id| records::give_up_history(tx, id));
    }
}

fn has_shorter_history(old: &Volume, new: &Volume) -> bool {
    let (Some(old), Some(new)) = (&old.standby, &new.standby) else { return false };
    let limit = |policy: &StandbyPolicy| policy.history.limit_bytes.unwrap_or(u64::MAX);
    new.history.keep < old.history.keep || (old.history.limit_bytes.is_some() && limit(new) < limit(old))
}

fn conflict_with_file(view: &Tables, name: &VolumeName) -> Option<String> {
    let volume = view.volumes().get(name)?;
    let stack = view.stacks().get(volume.owner.as_ref()?)?;
    let revision = view.revisions().get(&stack.revision_id(stack.revision()))?;
    let declared = revision.spec.storage.volumes.get(volume.kind.host_path().unwrap_or(name.as_str()))?;

    let settings = differences(volume, &applied(volume, declared));
    (!settings.is_empty()).then(|| {
        format!(
            "the next deploy or rollback of stack {} resets {}: change the volume's x-swarmd in the file too",
            stack.id,
            enumerate(&settings)
        )
    })
}

/// Only new names count, since a node or a service may have been removed since it was named.
fn check_names(view: &Tables, group: &Group, before: &Volume, after: &Volume) -> Result<(), Error> {
    let known_nodes = policy(before).nodes;
    for name in policy(after).nodes.iter().filter(|name| !known_nodes.contains(name)) {
        if !view.nodes().iter().any(|node| groups::has_name(node, name)) {
            return Err(Error::not_found("node", name));
        }
    }

    let users =
        Vec::from_iter(group.services.iter().filter_map(|id| Some(view.service(id)?.name().to_owned())));
    for hook in after.copy_settings.options.hooks() {
        if !users.contains(&hook.service) && before.copy_settings.options.hooks().all(|old| old != hook) {
            return Err(Error::Precondition(format!(
                "a command cannot run in service {:?}, which does not use volume {}: name one of {}",
                hook.service,
                after.id,
                enumerate(&users)
            )));
        }
    }
    Ok(())
}

/// Refuses settings that do not fit the other volumes or the services of the group.
pub fn check_group(view: &Tables, name: &VolumeName) -> Result<(), Error> {
    if view.volumes().get(name).is_some_and(|volume| volume.has_history_setting()) {
        capabilities::check(view, Capability::VolumeHistory)?;
    }
    if let Ok(group) = group::of_volume(view, name) {
        side_copies::options(view, &group.volumes)?;
    }
    groups::of(view, name).map_or(Ok(()), |group| obstacles::check(view, &group))
}

/// Says where the volume will not get what its settings suggest.
pub fn warnings(view: &Tables, name: &VolumeName, now: SystemTime) -> Vec<String> {
    let Some(volume) = view.volumes().get(name) else { return Vec::new() };
    let group = groups::of(view, name);
    let mut warnings = Vec::new();

    let policy = group.as_ref().map(|group| &group.policy).or(volume.standby.as_deref());
    let members = group.as_ref().map_or(std::slice::from_ref(name), |group| &group.group.volumes);
    if let Some(policy) = policy
        && side_copies::options(view, members) == Ok(CopyOptions::Stop)
    {
        let interval = units::duration(policy.interval);
        warnings.push(format!("the tasks of volume {name} stop every {interval}, since copy-mode is stop"));
    }

    let Some(group) = &group else { return warnings };
    if let Some(shortage) = status::shortage(view, group, now) {
        warnings.push(format!("volume {name} lacks a standby for now: {}", shortage.reason()));
    }
    match &volume.standby {
        None => warnings.push(format!("volume {name} is in the standby of {}", group.anchor)),
        Some(own) if own.failover.is_some() && group.policy.failover.is_none() => warnings.push(format!(
            "the failover of volume {name} stays manual until all standbys of its group are set to auto"
        )),
        Some(_) => {}
    }
    warnings
}

/// The names of the settings that differ.
pub fn differences(old: &Volume, new: &Volume) -> Vec<String> {
    let settings = policy_differences(&policy(old), &policy(new)).into_iter();
    let settings = settings.chain(copy_differences(&old.copy_settings, &new.copy_settings));
    let settings = settings.chain([("exclude", old.is_excluded != new.is_excluded)]);
    settings.filter(|(_, differs)| *differs).map(|(name, _)| name.to_owned()).collect()
}

fn policy_differences(old: &StandbyPolicy, new: &StandbyPolicy) -> [(&'static str, bool); 6] {
    let StandbyPolicy { count, interval, nodes, failover, history } = new;
    [
        ("standby", old.count != *count),
        ("every", old.interval != *interval),
        ("standby-node", old.nodes != *nodes),
        ("keep-history", old.history.keep != history.keep),
        ("history-limit", old.history.limit_bytes != history.limit_bytes),
        ("failover", old.failover != *failover),
    ]
}

fn copy_differences(old: &CopySettings, new: &CopySettings) -> [(&'static str, bool); 6] {
    let CopySettings { options, keep, bytes_per_second } = new;
    let old_freeze = old.options.as_freeze().cloned().unwrap_or_default();
    let FreezeOptions { max_pause, before, after } = options.as_freeze().cloned().unwrap_or_default();
    [
        ("copy-mode", old.options.as_freeze().is_some() != options.as_freeze().is_some()),
        ("max-pause", old_freeze.max_pause != max_pause),
        ("before-copy", old_freeze.before != before),
        ("after-copy", old_freeze.after != after),
        ("rate-limit", old.bytes_per_second != *bytes_per_second),
        ("keep", old.keep != *keep),
    ]
}

/// The protections that the volume loses, such as "a standby".
pub fn losses(old: &Volume, new: &Volume) -> Vec<&'static str> {
    let hooks = |volume: &Volume| volume.copy_settings.options.hooks().count();
    let stops = |volume: &Volume| volume.copy_settings.options == CopyOptions::Stop;

    let losses = [
        ("a standby", policy(new).count < policy(old).count),
        ("its place in backups", new.is_excluded && !old.is_excluded),
        ("a part of its history", has_shorter_history(old, new)),
        ("automatic failover", policy(old).failover.is_some() && policy(new).failover.is_none()),
        ("a command around its copies", hooks(new) < hooks(old)),
        ("the stop of its tasks for copies", stops(old) && !stops(new)),
    ];
    losses.into_iter().filter(|(_, is_lost)| *is_lost).map(|(what, _)| what).collect()
}

fn policy(volume: &Volume) -> StandbyPolicy {
    volume.standby.as_deref().cloned().unwrap_or_default()
}
