//! Decides whether a time of a job's schedule begins a run.
//!
//! `scheduled_until` moves in the same write that begins or skips the run, so no leader deals with a time twice. A run
//! is queued by leaving it where it is.

use std::time::{Duration, SystemTime};

use proto::model::{JobState, JobStatus, Missed, Overlap, Schedule};

use crate::rules::tasks::cron::next_after;

/// A time that was longer ago is missed. A new leader is elected much sooner.
const MISSED_AFTER: Duration = Duration::from_secs(60);

pub(super) struct NextStep {
    pub(super) status: JobStatus,
    pub(super) wake_up: Option<SystemTime>,
}

/// Deals with the times after `until`. `was_running` is also set for a run whose end only `status` has so far.
pub(super) fn plan(
    schedule: &Schedule,
    status: JobStatus,
    until: SystemTime,
    was_running: bool,
    now: SystemTime,
    lead: Duration,
) -> NextStep {
    let next_after = |time| next_after(schedule, time, lead);

    match next_after(until) {
        Ok(due) if due > now => return NextStep { status, wake_up: Some(due) },
        Ok(_) => {}
        // The reason why the last run has failed is worth more.
        Err(_) if status.state == JobState::Failed => return NextStep { status, wake_up: None },
        Err(error) => {
            let message = format!("the schedule begins no more runs: {error}");
            return NextStep { status: JobStatus { message, ..status }, wake_up: None };
        }
    }
    let is_running = status.state == JobState::Running;
    let is_queued = was_running && schedule.overlap == Overlap::Queue;
    let is_missed = || next_after(until.max(now - MISSED_AFTER)).is_ok_and(|due| due > now);
    let status = if is_queued && is_running {
        return NextStep { status, wake_up: None };
    } else if !is_queued && schedule.missed == Missed::Skip && is_missed() {
        skip(status, "the managers were away at its time")
    } else if is_running && schedule.overlap == Overlap::Skip {
        skip(status, "the one before had not ended")
    } else {
        status.next_run(now)
    };
    NextStep { status: JobStatus { scheduled_until: Some(now), ..status }, wake_up: next_after(now).ok() }
}

fn skip(status: JobStatus, reason: &str) -> JobStatus {
    if status.state == JobState::Failed {
        return status;
    }
    JobStatus { message: format!("a scheduled run was skipped, since {reason}"), ..status }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nightly_job_runs_once_at_night_while_the_time_of_the_swarm_is_ahead() {
        let hour = |number: u64| SystemTime::UNIX_EPOCH + Duration::from_hours(500_016 + number);
        let nightly = Schedule { cron: "0 3 * * *".into(), ..Schedule::default() };
        let lead = Duration::from_hours(8);

        let waiting = plan(&nightly, JobStatus::default(), hour(9), false, hour(10), lead);
        assert_eq!(waiting.wake_up, Some(hour(11)));

        let begun = plan(&nightly, waiting.status, hour(9), false, hour(11), lead);
        assert_eq!((begun.status.state, begun.wake_up), (JobState::Running, Some(hour(35))));

        let again = plan(&nightly, begun.status, hour(11), true, hour(12), lead + Duration::from_millis(1));
        assert_eq!(again.status.scheduled_until, Some(hour(11)));
    }
}
