//! Decides what is lost, from what a look at one repository has found.
//!
//! Invariant: a mark keeps the record of the snapshot, and only an examination or a download takes it back.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::model::{
    Backup, BackupId, BackupPart, BackupScope, BackupState, BackupTarget, LostSnapshot, PartState,
};
use raft_store::{Tables, Transaction};

use super::repositories::RepositoryId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    Missing,
    /// It has restic's words. Snapshots share their data, so none of them can be trusted.
    Damaged(String),
    /// The repository opens, and lists these snapshots.
    Listed(BTreeSet<String>),
    /// It also has all their files. For `swarm`, the ids are those of the backups that have a state.
    Sound(BTreeSet<String>),
}

/// The finished backups that should have something in the repository.
pub(super) fn expected_in(view: &Tables, target: &str, repository: &RepositoryId) -> Vec<Arc<Backup>> {
    let is_expected = |backup: &Backup| match repository {
        RepositoryId::Swarm => has_saved_state(backup),
        RepositoryId::Volume(..) => part_in(backup, repository).is_some(),
    };
    finished(view, target).filter(|backup| is_expected(backup)).cloned().collect()
}

/// The repositories of the volumes that the target's backups have saved.
pub(super) fn volume_repositories(view: &Tables, target: &str) -> BTreeSet<RepositoryId> {
    let parts = finished(view, target).flat_map(|backup| &backup.parts);
    parts.filter(|part| part.recorded_snapshot().is_some()).map(RepositoryId::of).collect()
}

pub fn finished<'a>(view: &'a Tables, target: &'a str) -> impl Iterator<Item = &'a Arc<Backup>> {
    view.backups().iter().filter(move |it| it.target == target && it.state == BackupState::Finished)
}

/// Returns whether something that is marked may be back, which takes an examination to confirm.
pub(super) fn may_be_back(
    target: &BackupTarget,
    backups: &[Arc<Backup>],
    repository: &RepositoryId,
    listed: &BTreeSet<String>,
) -> bool {
    if *repository == RepositoryId::Swarm {
        return storage_loss(target).is_some() || backups.iter().any(|backup| backup.state_loss.is_some());
    }

    let mut parts = backups.iter().filter_map(|backup| part_in(backup, repository));
    parts.any(
        |part| matches!(&part.state, PartState::Lost(it) if !it.is_corrupt && has(listed, &it.snapshot.id)),
    )
}

/// Returns the backup as the finding shows it, unless that changes nothing.
pub(super) fn revised(backup: &Backup, repository: &RepositoryId, finding: &Finding) -> Option<Backup> {
    let mut revised = backup.clone();
    match repository {
        RepositoryId::Swarm if has_saved_state(backup) => revised.state_loss = state_loss(backup, finding),
        RepositoryId::Swarm => {}
        RepositoryId::Volume(..) => {
            let part = revised.parts.iter_mut().find(|part| repository.holds(part))?;
            part.state = part_state(part, finding)?;
        }
    }
    (revised != *backup).then_some(revised)
}

/// A damaged repository stays out of use even if it seems sound later: restic would not save again what it lacks.
pub(super) fn revise_target(target: &mut BackupTarget, repository: &RepositoryId, finding: &Finding) {
    let damage = if let Finding::Damaged(detail) = finding { Some(detail) } else { None };
    match (repository, finding) {
        (RepositoryId::Swarm, Finding::Listed(_)) => {}
        (RepositoryId::Swarm, _) => {
            target.check.is_empty = *finding == Finding::Missing;
            // restic's words differ from one call to the next, which is not worth a write.
            target.check.damage = damage.map(|new| target.check.damage.as_ref().unwrap_or(new).clone());
        }
        (RepositoryId::Volume(..), _) => {
            target.damaged_repositories.extend(damage.map(|_| repository.name()));
        }
    }
}

/// Says what is wrong with the storage as a whole, and what to do. Commands stand between backticks.
pub fn storage_loss(target: &BackupTarget) -> Option<(String, String)> {
    let BackupTarget { name, storage, check, .. } = target;
    let afresh = if target.is_read_only {
        format!("forget it with `swarmctl backup target rm {name}`")
    } else {
        format!("start afresh with `swarmctl backup target reset {name}`")
    };

    if let Some(damage) = &check.damage {
        let reason = format!("the repository \"swarm\" in {} is damaged ({damage})", storage.url);
        return Some((reason, format!("Repair it with restic. Or move its folder away, and {afresh}.")));
    }

    let (cause, repair) = if storage.url.starts_with('/') {
        (
            "was emptied, or is not mounted on the leader",
            "If the backups still exist, mount the same storage there",
        )
    } else {
        ("was emptied", "If you have a copy of the backups, put it back")
    };
    let reason = format!("the storage {} {cause}", storage.url);
    check.is_empty.then(|| (reason, format!("{repair}. Otherwise {afresh}.")))
}

/// [`storage_loss`] as an error message.
pub(super) fn storage_error(target: &BackupTarget) -> Option<String> {
    storage_loss(target).map(|(reason, remedy)| format!("{reason}. {}", remedy.replace('`', "\"")))
}

/// Returns whether the storage has neither the backup's state nor one of its volumes.
pub(super) fn is_wholly_lost(backup: &Backup) -> bool {
    (backup.state_loss.is_some() || backup.error.is_some())
        && backup.is_lost()
        && backup.saved().next().is_none()
}

/// Gives up what the backup has lost, which from now on counts as never saved. It deletes nothing.
pub(super) fn give_up(tx: &mut Transaction, id: &BackupId) {
    let stored = tx.backups().get(id).filter(|backup| backup.state == BackupState::Finished);
    let Some(mut backup) = stored.cloned().map(Arc::unwrap_or_clone) else { return };
    if is_wholly_lost(&backup) {
        return tx.remove(id);
    }

    backup.error = backup.state_loss.take().or(backup.error);
    for part in &mut backup.parts {
        if let PartState::Lost(lost) = &part.state {
            part.state = PartState::Failed(lost.reason.clone());
        }
    }
    tx.update(backup);
}

fn part_in<'a>(backup: &'a Backup, repository: &RepositoryId) -> Option<&'a BackupPart> {
    backup.parts.iter().find(|part| repository.holds(part) && part.recorded_snapshot().is_some())
}

/// The finisher saves the state unless the backup has nothing else, and records an error if that fails.
fn has_saved_state(backup: &Backup) -> bool {
    let has_volumes = backup.parts.iter().any(|part| part.recorded_snapshot().is_some());
    backup.error.is_none() && (has_volumes || backup.scope == BackupScope::Everything)
}

fn state_loss(backup: &Backup, finding: &Finding) -> Option<String> {
    match finding {
        Finding::Listed(_) => backup.state_loss.clone(),
        Finding::Sound(backups) if backups.contains(backup.id.as_str()) => None,
        _ => backup.state_loss.clone().or_else(|| Some(format!("the swarm's state: {}", reason(finding)))),
    }
}

/// Returns `None` if the part stays as it is.
pub(super) fn part_state(part: &BackupPart, finding: &Finding) -> Option<PartState> {
    match (&part.state, finding) {
        (PartState::Saved(snapshot), Finding::Listed(ids) | Finding::Sound(ids))
            if has(ids, &snapshot.id) =>
        {
            None
        }
        (PartState::Saved(snapshot), _) => Some(PartState::Lost(LostSnapshot {
            snapshot: snapshot.clone(),
            reason: reason(finding),
            is_corrupt: false,
        })),
        (PartState::Lost(lost), Finding::Sound(ids)) if !lost.is_corrupt && has(ids, &lost.snapshot.id) => {
            Some(PartState::Saved(lost.snapshot.clone()))
        }
        _ => None,
    }
}

fn reason(finding: &Finding) -> String {
    match finding {
        Finding::Missing => "its repository is gone from the storage".into(),
        Finding::Damaged(detail) => format!("its repository is damaged ({detail})"),
        Finding::Listed(_) | Finding::Sound(_) => "its snapshot is gone from the storage".into(),
    }
}

/// restic 0.14 reports only the beginning of a new snapshot's id.
fn has(ids: &BTreeSet<String>, id: &str) -> bool {
    ids.range(id.to_owned()..).next().is_some_and(|next| next.starts_with(id))
}
