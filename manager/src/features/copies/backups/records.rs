//! Finds and edits the records of backups.

use std::sync::Arc;
use std::time::SystemTime;

use proto::backup::verification::Verdict;
use proto::model::{
    Backup, BackupId, BackupOrigin, BackupPart, BackupScope, BackupState, OperationKind, StackName,
    VolumeName,
};
use raft_store::{Tables, Transaction};

use crate::error::Error;
use crate::rules::timeline;

/// The most backups that one entry of the log writes. Each may list all volumes of the swarm.
pub(super) const PER_ENTRY: usize = 16;

/// Finds a backup by its id, or by the beginning of it.
pub fn find<'a>(view: &'a Tables, prefix: &str) -> Result<&'a Backup, Error> {
    let mut found =
        view.backups().iter().filter(|backup| !prefix.is_empty() && backup.id.as_str().starts_with(prefix));
    match (found.next(), found.next()) {
        (Some(only), None) => Ok(only),
        (Some(_), Some(_)) => Err(Error::invalid("backup", prefix, "several ids begin so: give more of it")),
        (None, _) => Err(Error::not_found("backup", prefix)),
    }
}

/// Does nothing if the backup is gone.
pub fn edit(tx: &mut Transaction, id: &BackupId, change: impl FnOnce(&mut Backup)) {
    if let Some(mut backup) = tx.backups().get(id).cloned().map(Arc::unwrap_or_clone) {
        change(&mut backup);
        tx.update(backup);
    }
}

pub(super) fn part<'a>(view: &'a Tables, id: &BackupId, volume: &VolumeName) -> Option<&'a BackupPart> {
    view.backups().get(id)?.parts.iter().find(|part| part.volume == *volume)
}

pub(super) fn edit_part(
    tx: &mut Transaction,
    id: &BackupId,
    volume: &VolumeName,
    change: impl Fn(&mut BackupPart),
) {
    edit(tx, id, |backup| backup.parts.iter_mut().filter(|part| part.volume == *volume).for_each(change));
}

/// The time of day at which the backup began. An imported one came with its date.
pub fn date(view: &Tables, backup: &Backup) -> SystemTime {
    match backup.origin {
        BackupOrigin::Imported => backup.started_at,
        BackupOrigin::Manual | BackupOrigin::Schedule(_) => timeline::date(view, backup.started_at),
    }
}

/// The backup as it leaves the store: with dates instead of the swarm's stamps.
pub(super) fn dated(view: &Tables, backup: &Backup) -> proto::backup::Backup {
    let mut shown = proto::backup::Backup { started_at: Some(date(view, backup).into()), ..backup.into() };
    if let Some((shown, stored)) = shown.verification.as_mut().zip(backup.verification.as_ref()) {
        shown.at = Some(timeline::date(view, stored.at).into());
    }
    shown
}

pub fn has_failed_verification(backup: &Backup) -> bool {
    backup.verification.as_ref().is_some_and(|verification| verification.verdict == Verdict::Failed)
}

/// The stack that owns all of the saved data. Another swarm's stack may merely have the same name.
pub fn only_stack(backup: &Backup) -> Option<&StackName> {
    let mut stacks = backup.saved().map(|(part, _)| part.stack.as_ref());
    let first = stacks.next()??;
    (backup.origin != BackupOrigin::Imported && stacks.all(|other| other == Some(first))).then_some(first)
}

/// The part of a backup that concerns these stacks, or all of it if there are none.
pub(super) fn within(backup: &Backup, stacks: &[String]) -> Option<Backup> {
    let mut backup = backup.clone();
    if stacks.is_empty() {
        return Some(backup);
    }

    let is_chosen = |stack: &StackName| stacks.iter().any(|name| name == stack.as_str());
    let is_shared = !only_stack(&backup).is_some_and(is_chosen);
    backup.parts.retain(|part| part.stack.as_ref().is_some_and(is_chosen));
    // Another swarm's stack may merely have the same name.
    if backup.origin == BackupOrigin::Imported {
        return None;
    }

    let is_own = matches!(&backup.scope, BackupScope::Stack(stack) if is_chosen(stack));
    if is_shared || !is_own {
        // The message may quote the services of other stacks.
        backup.verification.iter_mut().for_each(|verification| verification.message.clear());
    }
    Some(backup).filter(|backup| is_own || !backup.parts.is_empty())
}

/// Returns whether an unfinished operation writes or reads the backup.
pub(super) fn is_in_use(view: &Tables, id: &BackupId) -> bool {
    view.volume_operations().unfinished().any(|operation| match &operation.kind {
        OperationKind::Backup(backup) => backup == id,
        OperationKind::Restore(restore) => restore.backup == *id,
        OperationKind::Verify(verify) => verify.backup == *id,
        _ => false,
    })
}

/// Has the pruner delete the backup.
pub(super) fn mark_for_removal(tx: &mut Transaction, id: &BackupId, reason: &str) {
    edit(tx, id, |backup| {
        backup.state = BackupState::Removing;
        backup.removal_reason.get_or_insert_with(|| reason.into());
    });
}

pub(super) fn busy(backup: &Backup) -> Error {
    Error::Precondition(format!(
        "backup {} is being written or read: wait, or see \"swarmctl volume operation ls\"",
        backup.id.short()
    ))
}
