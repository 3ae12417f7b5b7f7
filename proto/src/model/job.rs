//! The runs of jobs, and their schedules.

use std::time::SystemTime;

use croner::Cron;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::field::Error;

const MAX_CRON_BYTES: usize = 256;

/// The present run of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobStatus {
    /// The number of the run, from 1 on; 0 before the first.
    pub iteration: u64,
    pub started_at: Option<SystemTime>,
    pub state: JobState,
    /// The reason why the run has failed, or why a scheduled one was skipped.
    pub message: String,
    /// The times of the schedule up to this one have been dealt with.
    pub scheduled_until: Option<SystemTime>,
    /// This run or an earlier one has completed.
    pub has_completed: bool,
    /// When a run last completed. Managers up to 0.3 keep neither this nor `last_failure`.
    pub completed_at: Option<SystemTime>,
    /// The reason why a run has failed, until a later one completes.
    pub last_failure: String,
    /// The task that has made that run fail.
    pub failed_task: Option<super::TaskId>,
}

impl JobStatus {
    #[must_use]
    pub fn next_run(&self, now: SystemTime) -> Self {
        Self {
            iteration: self.iteration + 1,
            started_at: Some(now),
            state: JobState::Running,
            message: String::new(),
            scheduled_until: self.scheduled_until,
            has_completed: self.has_completed,
            completed_at: self.completed_at,
            last_failure: self.failure().unwrap_or_default().into(),
            failed_task: self.failed_task.clone(),
        }
    }

    /// Ends the present run. `task` is the one whose failure is the cause.
    #[must_use]
    pub fn failed(&self, message: String, task: Option<super::TaskId>) -> Self {
        Self {
            state: JobState::Failed,
            last_failure: message.clone(),
            message,
            failed_task: task,
            ..self.clone()
        }
    }

    /// The reason why the last run that has ended has failed, if it has.
    pub fn failure(&self) -> Option<&str> {
        if self.last_failure.is_empty() {
            return (self.state == JobState::Failed).then_some(&self.message);
        }
        Some(&self.last_failure)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum JobState {
    /// The job has a schedule and has not run yet.
    #[default]
    Waiting,
    Running,
    Complete,
    Failed,
}

/// The texts are kept as users wrote them and read when they are needed, so that a manager with another copy of the time
/// zones can still open the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedule {
    pub cron: String,
    /// A name of the IANA database; empty: UTC.
    pub timezone: String,
    pub overlap: Overlap,
    pub missed: Missed,
}

/// The policy for a time of the schedule at which the run before has not ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Overlap {
    #[default]
    Skip,
    Queue,
    Replace,
}

/// The policy for times of the schedule at which the managers were away.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Missed {
    #[default]
    RunOnce,
    Skip,
}

impl Schedule {
    /// Returns the first time of the schedule that is later than `time`, or the reason why there is none.
    pub fn next_after(&self, time: SystemTime) -> Result<SystemTime, Error> {
        let invalid = |expected| Error::invalid("cron", &self.cron, expected);
        let cron = Some(self.cron.trim()).filter(|cron| cron.len() <= MAX_CRON_BYTES);
        let cron: Cron = cron.and_then(|cron| cron.parse().ok()).ok_or_else(|| {
            invalid("minute, hour, day, month and weekday, such as \"0 3 * * *\", or a name such as @daily")
        })?;
        let zone = self.zone()?;
        // Whole seconds, since the result would keep the fraction.
        let start = Timestamp::try_from(time).and_then(|time| Timestamp::from_second(time.as_second())).ok();
        let next =
            start.and_then(|start| cron.find_next_occurrence(&start.to_zoned_datetime(zone), false).ok());
        next.and_then(|next| next.timestamp().try_into().ok()).ok_or_else(|| invalid("a time that will come"))
    }

    fn zone(&self) -> Result<TimeZone, Error> {
        if self.timezone.is_empty() {
            return Ok(TimeZone::UTC);
        }
        TimeZone::get(&self.timezone)
            .map_err(|_| Error::invalid("timezone", &self.timezone, "a name such as Europe/Berlin or UTC"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(cron: &str, timezone: &str, after: &str) -> Result<String, Error> {
        let schedule = Schedule { cron: cron.into(), timezone: timezone.into(), ..Schedule::default() };
        let next = schedule.next_after(after.parse::<Timestamp>().unwrap().try_into().unwrap())?;
        Ok(Timestamp::try_from(next).unwrap().to_string())
    }

    #[test]
    fn times_are_those_of_the_zone() {
        for (cron, timezone, after, expected) in [
            ("0 3 * * *", "", "2026-01-01T03:00:00.5Z", "2026-01-02T03:00:00Z"),
            ("0 3 * * *", "europe/berlin", "2026-07-01T00:00:00Z", "2026-07-01T01:00:00Z"),
            ("*/2 * * * * *", "UTC", "2026-01-01T00:00:00.9Z", "2026-01-01T00:00:02Z"),
            ("@daily", "", "2026-01-01T12:00:00Z", "2026-01-02T00:00:00Z"),
        ] {
            assert_eq!(next(cron, timezone, after).unwrap(), expected, "{cron}");
        }
    }

    #[test]
    fn a_daily_time_comes_once_when_the_clocks_change() {
        let next = |after| next("30 2 * * *", "Europe/Berlin", after).unwrap();
        assert_eq!(next("2026-03-28T12:00:00Z"), "2026-03-29T01:00:00Z");
        assert_eq!(next("2026-10-24T12:00:00Z"), "2026-10-25T00:30:00Z");
        assert_eq!(next("2026-10-25T00:30:00Z"), "2026-10-26T01:30:00Z");
    }

    #[test]
    fn errors_name_the_field() {
        for (cron, timezone, field) in
            [("61 * * * *", "", "cron"), ("0 0 30 2 *", "", "cron"), ("@daily", "Mars", "timezone")]
        {
            assert_eq!(next(cron, timezone, "2026-01-01T00:00:00Z").unwrap_err().field(), field);
        }
    }
}
