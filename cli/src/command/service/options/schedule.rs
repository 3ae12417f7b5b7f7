//! The options for the schedule and the time limit of a job.

use std::time::{Duration, SystemTime};

use anyhow::{Result, anyhow, bail};
use clap::{Args, ValueEnum};
use proto::model::{Mode, Schedule, Service};
use proto::{convert, wire};

use super::set;
use crate::units;

#[derive(Debug, Args)]
pub struct Scheduling {
    /// Run the job at these times, written as in cron: "0 3 * * *" or @daily; an empty one removes the schedule
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// Time zone of the schedule, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    schedule_timezone: Option<String>,
    /// Action if the previous run is still active: skip the new run, queue it, or replace the old one [default: skip]
    #[arg(long, value_enum, ignore_case = true, value_name = "ACTION")]
    schedule_overlap: Option<Overlap>,
    /// Action for runs that were missed while the managers were down: run-once for all of them, or skip [default: run-once]
    #[arg(long, value_enum, ignore_case = true, value_name = "ACTION")]
    schedule_missed: Option<Missed>,
    /// Stop and fail a run of the job that takes longer than this; 0 removes the limit
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    timeout: Option<Duration>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Overlap {
    Skip,
    Queue,
    Replace,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Missed {
    RunOnce,
    Skip,
}

impl Scheduling {
    pub fn apply(&self, mode: Mode, spec: &mut wire::ServiceSpec) -> Result<()> {
        if let Some(timeout) = self.timeout {
            spec.timeout = (!timeout.is_zero()).then(|| timeout.try_into()).transpose()?;
        }
        match self.schedule.as_deref().map(str::trim) {
            None => {}
            Some("") => spec.schedule = None,
            Some(cron) if mode.is_job() => spec.schedule.get_or_insert_default().cron = cron.into(),
            Some(cron) => bail!(
                "--schedule {cron:?}: it is only for --mode replicated-job or global-job, and the mode is {}",
                mode.name()
            ),
        }
        let Some(schedule) = &mut spec.schedule else {
            return self.first_detail().map_or(Ok(()), |given| {
                Err(anyhow!("{given}: the service has no schedule; give --schedule too"))
            });
        };
        if self.schedule.is_none() && self.first_detail().is_none() {
            return Ok(());
        }
        self.apply_details(schedule);
        match Schedule::try_from(schedule.clone())?.next_after(SystemTime::now()) {
            Err(convert::Error::Invalid { field, value, expected }) => {
                let flag = if field == "timezone" { "--schedule-timezone" } else { "--schedule" };
                bail!("{flag} {value:?}: expected {expected}")
            }
            other => Ok(other.map(drop)?),
        }
    }

    fn apply_details(&self, schedule: &mut wire::Schedule) {
        set(&mut schedule.timezone, self.schedule_timezone.as_ref());
        if let Some(overlap) = self.schedule_overlap {
            schedule.set_overlap(match overlap {
                Overlap::Skip => wire::schedule::Overlap::Skip,
                Overlap::Queue => wire::schedule::Overlap::Queue,
                Overlap::Replace => wire::schedule::Overlap::Replace,
            });
        }
        if let Some(missed) = self.schedule_missed {
            schedule.set_missed(match missed {
                Missed::RunOnce => wire::schedule::Missed::RunOnce,
                Missed::Skip => wire::schedule::Missed::Skip,
            });
        }
    }

    /// The first option that was given apart from `--schedule`, with its value.
    fn first_detail(&self) -> Option<String> {
        let given = [
            ("timezone", self.schedule_timezone.clone()),
            ("overlap", self.schedule_overlap.map(super::word)),
            ("missed", self.schedule_missed.map(super::word)),
        ];
        given.into_iter().find_map(|(name, value)| Some(format!("--schedule-{name} {}", value?)))
    }
}

/// Says when the job runs next, if its schedule is new. `before` is the service before an update.
pub fn announcement(before: Option<&Service>, service: &Service, now: SystemTime) -> Option<String> {
    let schedule = service.spec.schedule.as_ref();
    if before.is_some_and(|before| before.spec.schedule.as_ref() == schedule) {
        return None;
    }
    let next = schedule?.next_after(now).ok()?;
    Some(format!(
        "The {} run of job {} is at {}, in {}.",
        if before.is_some() { "next" } else { "first" },
        service.name(),
        humantime::format_rfc3339_seconds(next),
        units::age(next.duration_since(now).unwrap_or_default()).to_lowercase()
    ))
}
