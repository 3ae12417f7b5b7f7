//! The control loop that verifies each schedule's newest backup when the schedule says so.

use std::time::{Duration, SystemTime};

use proto::model::{BackupOrigin, BackupSchedule, BackupScheduleId, Verify};
use raft_store::{Change, Object, Tables, Transaction};

use super::request;
use crate::infra::reconcile::{Plan, Reconciler, WorkItems};
use crate::rules::tasks::cron::next_after;

pub struct VerificationSchedules;

impl Reconciler for VerificationSchedules {
    const NAME: &'static str = "verification schedules";
    type Item = ();
    /// The schedule that is due.
    type Action = BackupScheduleId;

    fn affected(&self, change: &Change, _: &Tables) -> Vec<()> {
        match change.object() {
            Object::BackupSchedule(_) => vec![()],
            Object::VolumeOperation(operation) if operation.state.has_ended() => vec![()],
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, items: &WorkItems<()>, now: SystemTime) -> Plan<(), BackupScheduleId> {
        self.plan_with_lead(view, items, now, Duration::ZERO)
    }

    fn plan_with_lead(
        &self,
        view: &Tables,
        _: &WorkItems<()>,
        now: SystemTime,
        lead: Duration,
    ) -> Plan<(), BackupScheduleId> {
        let mut plan = Plan::default();
        // The nodes are busy with the restores.
        if view.cluster().is_some_and(|cluster| cluster.recovery.is_some()) {
            return plan;
        }

        for schedule in view.backup_schedules().iter() {
            match next_time(schedule, lead) {
                Some(at) if at > now => plan.wake_ups.push((at, ())),
                Some(_) if request::has_room(view) => plan.actions.push(schedule.id.clone()),
                _ => {}
            }
        }
        plan
    }

    fn apply(&self, id: &BackupScheduleId, now: SystemTime, tx: &mut Transaction) {
        let Some(schedule) = tx.backup_schedules().get(id).filter(|_| request::has_room(tx)).cloned() else {
            return;
        };
        tx.update(BackupSchedule { verified_until: now, ..BackupSchedule::clone(&schedule) });

        // A schedule without a complete backup has a problem of its own.
        let newest = request::newest_complete(tx, |it| {
            it.scope == schedule.scope
                && it.target == schedule.spec.target
                && it.origin != BackupOrigin::Imported
        });
        let Some(backup) = newest.map(|backup| backup.id.clone()) else { return };

        let verify = Verify { backup, node: None, timeout: Verify::DEFAULT_TIMEOUT, sandbox: None };
        if let Err(error) = request::start(tx, verify) {
            tracing::warn!(schedule = %id, %error, "cannot start a scheduled verification");
        }
    }
}

fn next_time(schedule: &BackupSchedule, lead: Duration) -> Option<SystemTime> {
    next_after(&schedule.spec.verify_times()?, schedule.verified_until, lead).ok()
}
