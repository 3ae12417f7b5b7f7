//! The schedules of backups.

use std::time::SystemTime;

use super::{BackupScope, Retention};
use crate::model::{BackupScheduleId, Meta, Schedule, StackName};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSchedule {
    pub id: BackupScheduleId,
    pub meta: Meta,
    pub scope: BackupScope,
    pub spec: BackupScheduleSpec,
    /// The stack whose file declares the schedule.
    pub owner: Option<StackName>,
    /// The times of backups up to this one have been dealt with.
    pub scheduled_until: SystemTime,
    /// The times of verifications up to this one have been dealt with.
    pub verified_until: SystemTime,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupScheduleSpec {
    /// The name of the target. In a request, it may be empty if the swarm has only one.
    pub target: String,
    pub cron: String,
    /// A name of the IANA database; empty: UTC.
    pub timezone: String,
    /// `None` keeps all backups.
    pub keep: Option<Retention>,
    /// The times at which the newest backup is verified.
    pub verify_cron: Option<String>,
}

impl BackupSchedule {
    /// The most schedules of a swarm.
    pub const LIMIT: usize = 1024;
}

impl BackupScheduleId {
    /// A scope has one schedule for each target, so a schedule that is set again keeps its backups.
    pub fn of(scope: &BackupScope, target: &str) -> Self {
        format!("{}@{target}", scope.to_string().replacen(' ', "/", 1)).into()
    }
}

impl BackupScheduleSpec {
    pub fn times(&self) -> Schedule {
        self.times_of(&self.cron)
    }

    pub fn verify_times(&self) -> Option<Schedule> {
        self.verify_cron.as_deref().map(|cron| self.times_of(cron))
    }

    fn times_of(&self, cron: &str) -> Schedule {
        Schedule { cron: cron.into(), timezone: self.timezone.clone(), ..Schedule::default() }
    }
}
