//! Logs each expiry, deletion and loss of a backup with its reason.
//!
//! It reads the leader's commits, so each line reports a fact, whichever request or loop has written it.

use proto::model::{Backup, BackupState};
use raft_store::{Change, Object};

use crate::error::enumerate;
use crate::infra::reconcile::LeaderContext;

pub async fn run(context: LeaderContext) {
    let log_all = async {
        loop {
            let mut watch = context.store.watch_except_new_data();
            while let Ok(commit) = watch.next().await {
                commit.changes.iter().for_each(log);
            }
            tracing::warn!("the log may lack some changes to backups: the leader is too busy");
        }
    };
    context.term_ended.run_until_cancelled(log_all).await;
}

fn log(change: &Change) {
    match (&change.before, &change.after) {
        (Some(Object::Backup(before)), Some(Object::Backup(after))) => log_backup(before, Some(after)),
        (Some(Object::Backup(before)), None) => log_backup(before, None),
        (Some(Object::BackupTarget(before)), Some(Object::BackupTarget(after))) => {
            for repository in after.damaged_repositories.difference(&before.damaged_repositories) {
                tracing::info!(
                    target = after.name,
                    repository,
                    "a repository is damaged, and gets no more backups"
                );
            }
        }
        _ => {}
    }
}

fn log_backup(before: &Backup, after: Option<&Backup>) {
    if let Some((event, reason)) = event(before, after) {
        tracing::info!(backup = before.id.short(), target = before.target, reason, "{event}");
    }
}

/// Returns what has happened to a backup, and why.
pub(super) fn event(before: &Backup, after: Option<&Backup>) -> Option<(&'static str, String)> {
    let removal_reason = |backup: &Backup| backup.removal_reason.clone().unwrap_or_else(|| "unknown".into());
    let old_losses = Vec::from_iter(before.losses());

    let Some(after) = after else {
        return Some(match before.state {
            BackupState::Removing => ("a backup is pruned", removal_reason(before)),
            _ if before.is_lost() => ("a lost backup is forgotten", enumerate(&old_losses)),
            _ => ("a backup is forgotten", "its target was removed".into()),
        });
    };
    if after.state == BackupState::Removing && before.state != BackupState::Removing {
        return Some(("a backup will be deleted", removal_reason(after)));
    }

    let new = Vec::from_iter(after.losses().filter(|loss| !old_losses.contains(loss)));
    let ended = Vec::from_iter(old_losses.into_iter().filter(|old| after.losses().all(|loss| loss != *old)));
    if !new.is_empty() {
        Some(("a backup is lost", enumerate(&new)))
    } else if ended.is_empty() {
        None
    } else if after.failures().count() > before.failures().count() {
        Some(("what a backup has lost is given up", enumerate(&ended)))
    } else {
        Some(("what a backup had lost is back", enumerate(&ended)))
    }
}
