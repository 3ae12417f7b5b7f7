//! Finds a recovery that is unfinished, and the backups whose last verification has failed.

use std::collections::BTreeMap;
use std::time::SystemTime;

use proto::backup::verification::Verdict;
use proto::model::{Backup, BackupScheduleId, Cluster, OperationKind, OperationState};
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::rules::condition::warning;

pub(super) fn unfinished(cluster: &Cluster) -> Option<Condition> {
    cluster.recovery.as_ref().filter(|recovery| recovery.holds_all_tasks || !recovery.is_rehearsal)?;
    Some(warning(
        ProblemCode::RecoveryUnfinished,
        "recovery unfinished",
        "not everything has come back from the backups yet",
        "Repeat `swarmctl backup recover`, which says what is missing.",
    ))
}

/// The end of one verification.
struct Ending<'a> {
    at: SystemTime,
    backup: &'a Backup,
    failure: Option<&'a str>,
}

/// Only the last verification of the newest verified backup counts, for each scope and target.
pub(super) fn failed_verifications(view: &Tables) -> Vec<(BackupScheduleId, &Backup, Condition)> {
    let mut endings = Vec::from_iter(verdicts(view).chain(failed_operations(view)));
    endings.sort_by_key(|ending| (ending.backup.started_at, ending.at));
    let series = |backup: &Backup| BackupScheduleId::of(&backup.scope, &backup.target);
    let last = BTreeMap::from_iter(endings.into_iter().map(|ending| (series(ending.backup), ending)));

    let failed = last.into_iter().filter_map(|(series, Ending { backup, failure, .. })| {
        let id = backup.id.short();
        let reason = format!("backup {id}: {}", failure?);
        let remedy =
            format!("Fix the cause, and verify this backup or a new one: `swarmctl backup verify {id}`");
        Some((
            series,
            backup,
            warning(ProblemCode::VerificationFailed, "verification failed", &reason, &remedy),
        ))
    });
    failed.collect()
}

fn verdicts(view: &Tables) -> impl Iterator<Item = Ending<'_>> {
    view.backups().iter().filter_map(|backup| {
        let verification = backup.verification.as_ref()?;
        let failure = (verification.verdict == Verdict::Failed).then_some(verification.message.as_str());
        Some(Ending { at: verification.at, backup, failure })
    })
}

/// These include the verifications that have reached no verdict, such as for lack of space.
fn failed_operations(view: &Tables) -> impl Iterator<Item = Ending<'_>> {
    let failed = view.volume_operations().iter().filter(|it| it.state == OperationState::Failed);
    failed.filter_map(|operation| {
        let OperationKind::Verify(verify) = &operation.kind else { return None };
        let backup = view.backups().get(&verify.backup)?;
        // The other lines are a task's output, which must not end up in a notification.
        Some(Ending { at: operation.meta.updated_at, backup, failure: operation.error.lines().next() })
    })
}
