//! The control loop that starts scheduled backups, and discards the shadows that no schedule needs.
//!
//! `scheduled_until` moves in the write that starts a backup, so no leader deals with a time twice. All times that were
//! missed, without managers or behind a backup that still ran, lead to one backup.

use std::time::{Duration, SystemTime};

use proto::model::{Backup, BackupId, BackupOrigin, BackupSchedule, BackupScheduleId, BackupState};
use raft_store::{Change, Object, Tables, Transaction};

use super::{saving, shadows, targets};
use crate::features::copies::state::side_copies::CopySet;
use crate::infra::reconcile::{Plan, Reconciler, WorkItems};
use crate::rules::tasks::cron::next_after;

pub struct Timetable;

#[derive(Debug)]
pub enum Action {
    Start { schedule: BackupScheduleId, scheduled_until: SystemTime },
    Discard(CopySet),
}

impl Reconciler for Timetable {
    const NAME: &'static str = "backups";
    /// Schedules are few, and are planned together.
    type Item = ();
    type Action = Action;

    fn affected(&self, change: &Change, _: &Tables) -> Vec<()> {
        match change.object() {
            Object::BackupTarget(_) | Object::BackupSchedule(_) | Object::Backup(_) => vec![()],
            Object::VolumeOperation(operation) if operation.state.has_ended() => vec![()],
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, items: &WorkItems<()>, now: SystemTime) -> Plan<(), Action> {
        self.plan_with_lead(view, items, now, Duration::ZERO)
    }

    fn plan_with_lead(
        &self,
        view: &Tables,
        _: &WorkItems<()>,
        now: SystemTime,
        lead: Duration,
    ) -> Plan<(), Action> {
        let mut actions = Vec::from_iter(shadows::unneeded(view).into_iter().map(Action::Discard));
        let mut coming = Vec::new();

        for schedule in view.backup_schedules().iter() {
            let scheduled_until = schedule.scheduled_until;
            match next_after(&schedule.spec.times(), scheduled_until, lead) {
                Ok(due) if due > now => coming.push((due, ())),
                Ok(_) if may_start(view, schedule) => {
                    actions.push(Action::Start { schedule: schedule.id.clone(), scheduled_until });
                }
                Ok(_) | Err(_) => {}
            }
        }
        Plan { actions, wake_ups: Vec::from_iter(coming.into_iter().min()) }
    }

    fn apply(&self, action: &Action, now: SystemTime, tx: &mut Transaction) {
        match action {
            Action::Discard(shadow) => shadow.discard(tx),
            Action::Start { schedule, scheduled_until } => {
                let stored =
                    tx.backup_schedules().get(schedule).filter(|it| it.scheduled_until == *scheduled_until);
                if let Some(schedule) = stored.cloned() {
                    start(tx, &schedule, now);
                }
            }
        }
    }
}

fn may_start(view: &Tables, schedule: &BackupSchedule) -> bool {
    let is_running =
        view.backups().iter().any(|it| it.state == BackupState::Running && it.is_from(&schedule.id));
    !is_running && targets::find_writable(view, &schedule.spec.target).is_ok()
}

/// A backup that cannot start is recorded as failed, so that it becomes a problem.
fn start(tx: &mut Transaction, schedule: &BackupSchedule, now: SystemTime) {
    let id = BackupId::from_random(rand::random());
    let backup = Backup {
        origin: BackupOrigin::Schedule(schedule.id.clone()),
        ..saving::draft(id, schedule.scope.clone(), &schedule.spec.target, now)
    };

    if let Err(error) = saving::start(tx, backup.clone()) {
        tx.create(Backup { error: Some(error.to_string()), ..backup });
    }
    tx.update(BackupSchedule { scheduled_until: now, ..schedule.clone() });
}
