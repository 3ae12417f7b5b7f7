//! Converts the status and the schedule of jobs.

use super::Error;
use super::enums::enum_in;
use super::scalar::{time_in, time_out, version_in, version_out};
use super::task::{failed_task_in, failed_task_out};
use crate::model::{JobStatus, Schedule};
use crate::wire;

impl TryFrom<wire::JobStatus> for JobStatus {
    type Error = Error;

    fn try_from(status: wire::JobStatus) -> Result<Self, Error> {
        let failure = if status.last_failure.is_empty() { &status.message } else { &status.last_failure };
        let failed_task = failed_task_in(status.failed_task_id, failure);

        Ok(Self {
            iteration: version_in(status.job_iteration),
            started_at: time_in("last_execution", status.last_execution)?,
            state: enum_in::<wire::job_status::State, _>("state", status.state)?,
            message: status.message,
            scheduled_until: time_in("scheduled_until", status.scheduled_until)?,
            completed_at: time_in("completed_at", status.completed_at)?,
            last_failure: status.last_failure,
            failed_task,
            has_completed: status.has_completed,
        })
    }
}

impl From<&JobStatus> for wire::JobStatus {
    fn from(status: &JobStatus) -> Self {
        Self {
            job_iteration: version_out(status.iteration),
            last_execution: status.started_at.and_then(time_out),
            state: wire::job_status::State::from(status.state).into(),
            message: status.message.clone(),
            scheduled_until: status.scheduled_until.and_then(time_out),
            completed_at: status.completed_at.and_then(time_out),
            last_failure: status.last_failure.clone(),
            failed_task_id: Some(failed_task_out(status.failed_task.as_ref())),
            has_completed: status.has_completed,
        }
    }
}

impl TryFrom<wire::Schedule> for Schedule {
    type Error = Error;

    fn try_from(schedule: wire::Schedule) -> Result<Self, Error> {
        Ok(Self {
            cron: schedule.cron,
            timezone: schedule.timezone,
            overlap: enum_in::<wire::schedule::Overlap, _>("overlap", schedule.overlap)?,
            missed: enum_in::<wire::schedule::Missed, _>("missed", schedule.missed)?,
        })
    }
}

impl From<&Schedule> for wire::Schedule {
    fn from(schedule: &Schedule) -> Self {
        Self {
            cron: schedule.cron.clone(),
            timezone: schedule.timezone.clone(),
            overlap: wire::schedule::Overlap::from(schedule.overlap).into(),
            missed: wire::schedule::Missed::from(schedule.missed).into(),
        }
    }
}
