//! Writes schedules, for a request or for a deploy. The `timetable` starts their backups.

use std::time::SystemTime;

use proto::model::{BackupSchedule, BackupScheduleId, BackupScheduleSpec, BackupScope, Meta, StackName};
use raft_store::Transaction;

use super::{retention, targets};
use crate::error::Error;

/// Creates or replaces the scope's schedule for a target. The scope need not exist yet.
pub fn set(
    tx: &mut Transaction,
    scope: BackupScope,
    mut spec: BackupScheduleSpec,
    owner: Option<StackName>,
    now: SystemTime,
) -> Result<BackupScheduleId, Error> {
    let target = targets::find(tx, &spec.target)?.clone();
    spec.target = target.name;
    for times in spec.verify_times().into_iter().chain([spec.times()]) {
        times.next_after(now)?;
    }

    let id = BackupScheduleId::of(&scope, &spec.target);
    let mut schedule = BackupSchedule {
        id: id.clone(),
        meta: Meta::default(),
        scope,
        spec,
        owner,
        scheduled_until: now,
        verified_until: now,
    };
    let Some(stored) = tx.backup_schedules().get(&id).cloned() else {
        tx.expect_unchanged(&target.id);
        tx.create(schedule);
        return Ok(id);
    };

    if let (Some(stack), None) = (&stored.owner, &schedule.owner) {
        return Err(Error::Precondition(format!(
            "the file of stack {stack} declares this schedule: change it there"
        )));
    }

    // New times begin now, but a run that is due by the same times stays due.
    schedule.meta = stored.meta;
    if schedule.spec.times() == stored.spec.times() {
        schedule.scheduled_until = stored.scheduled_until;
    }
    if schedule.spec.verify_times() == stored.spec.verify_times() {
        schedule.verified_until = stored.verified_until;
    }
    if schedule != *stored {
        tx.update(schedule);
    }
    Ok(id)
}

/// Makes these the schedules that the stack owns. The backups of a removed one stay.
pub fn set_owned(
    tx: &mut Transaction,
    stack: &StackName,
    wanted: Vec<(BackupScope, BackupScheduleSpec)>,
    now: SystemTime,
) -> Result<(), Error> {
    let mut obsolete =
        Vec::from_iter(tx.backup_schedules().iter().filter(|it| it.owner.as_ref() == Some(stack)).cloned());

    for (scope, mut spec) in wanted {
        // A file without a target must still deploy after the swarm has got a second one.
        if let Some(earlier) =
            obsolete.iter().find(|earlier| earlier.scope == scope && spec.target.is_empty())
        {
            spec.target.clone_from(&earlier.spec.target);
        }
        let id = set(tx, scope, spec, Some(stack.clone()), now)?;
        obsolete.retain(|schedule| schedule.id != id);
    }

    obsolete.iter().for_each(|schedule| tx.remove(&schedule.id));
    Ok(())
}

/// Takes back those changes to the stack's schedules that could delete backups, for a write that nobody has reviewed.
pub fn undo_shortenings(tx: &mut Transaction, stack: &str) {
    let owned =
        tx.backup_schedules().iter().filter(|it| it.owner.as_ref().map(StackName::as_str) == Some(stack));
    let shortened = owned.filter(|it| retention::shortening(tx.base(), &it.id, &it.spec).is_some());

    for mut schedule in Vec::from_iter(shortened.map(|it| BackupSchedule::clone(it))) {
        match tx.base().backup_schedules().get(&schedule.id) {
            Some(before) => schedule.clone_from(before),
            None => schedule.spec.keep = None,
        }
        tx.update(schedule);
    }
}
