//! Decides which requests begin a run of a job. The orchestrator carries the run out, and begins those of the schedule.

use std::time::SystemTime;

use proto::model::{JobStatus, Mode, Service, ServiceSpec, TaskSpec};

use crate::error::Error;

/// Returns the status of a new service; `None` if it is no job.
pub(super) fn created(spec: &ServiceSpec, now: SystemTime) -> Option<JobStatus> {
    spec.mode.is_job().then(|| match spec.schedule {
        Some(_) => JobStatus { scheduled_until: Some(now), ..JobStatus::default() },
        None => JobStatus::default().next_run(now),
    })
}

/// Returns the status after an update to `spec`.
pub(super) fn updated(current: &Service, spec: &ServiceSpec, now: SystemTime) -> Option<JobStatus> {
    let status = rolled_back(current, spec, now)?;
    let is_forced = spec.task.force_update > current.spec.task.force_update;
    let has_other_work =
        || completions(spec) != completions(&current.spec) || work(&spec.task) != work(&current.spec.task);
    Some(if is_forced || (spec.schedule.is_none() && has_other_work()) {
        status.next_run(now)
    } else {
        status
    })
}

/// Returns the status after a rollback to `spec`. Times of another schedule that have passed are not missed.
pub(super) fn rolled_back(current: &Service, spec: &ServiceSpec, now: SystemTime) -> Option<JobStatus> {
    let mut status = current.job_status.as_deref()?.clone();
    if spec.schedule != current.spec.schedule {
        status.scheduled_until = spec.schedule.is_some().then_some(now);
    }
    Some(status)
}

/// Refuses a new schedule that has no time after `now`.
pub(super) fn check_schedule(
    spec: &ServiceSpec,
    current: Option<&ServiceSpec>,
    now: SystemTime,
) -> Result<(), Error> {
    let kept = current.and_then(|current| current.schedule.as_ref());
    let Some(schedule) = spec.schedule.as_ref().filter(|schedule| Some(*schedule) != kept) else {
        return Ok(());
    };
    schedule.next_after(now).map(drop).map_err(|error| error.within("spec.schedule").into())
}

const fn completions(spec: &ServiceSpec) -> Option<u64> {
    if let Mode::ReplicatedJob { completions, .. } = spec.mode { Some(completions) } else { None }
}

/// Returns the spec without the parts that do not make a job run again.
fn work(task: &TaskSpec) -> TaskSpec {
    let mut task = TaskSpec { force_update: 0, ..task.clone() };
    task.container.registry_auth = None;
    for reference in &mut task.container.data_references {
        reference.id = "".into();
        reference.is_pinned = false;
    }
    task
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use proto::model::Schedule;
    use proto::model::{DataKind, DataReference};

    use super::*;
    use crate::fixtures::service;

    const START: SystemTime = SystemTime::UNIX_EPOCH;

    type Change = fn(&mut ServiceSpec);

    fn task(spec: &mut ServiceSpec) -> &mut TaskSpec {
        Arc::make_mut(&mut spec.task)
    }

    fn schedule(cron: &str) -> Option<Box<Schedule>> {
        Some(Box::new(Schedule { cron: cron.into(), ..Schedule::default() }))
    }

    fn job(schedule: Option<Box<Schedule>>) -> Service {
        let mut job = service(1, &[]);
        let spec = Arc::make_mut(&mut job.spec);
        (spec.mode, spec.schedule) = (Mode::ReplicatedJob { max_concurrent: 0, completions: 2 }, schedule);
        task(spec).force_update = 3;
        task(spec).container.data_references.push(DataReference::new(
            DataKind::Secret,
            "v1".into(),
            "db".into(),
        ));
        Service { job_status: created(&job.spec, START).map(Box::new), ..job }
    }

    fn after(job: &Service, change: Change) -> JobStatus {
        let mut spec = ServiceSpec::clone(&job.spec);
        change(&mut spec);
        updated(job, &spec, START + Duration::from_secs(1)).unwrap()
    }

    #[test]
    fn only_some_updates_begin_a_run() {
        // Each change, with the number of new runs without a schedule and with one.
        let changes: [(Change, [u64; 2]); 9] = [
            (|spec| task(spec).force_update += 1, [1, 1]),
            (|spec| task(spec).force_update = 0, [0, 0]),
            (|spec| task(spec).container.image = "other".into(), [1, 0]),
            (|spec| task(spec).container.data_references.clear(), [1, 0]),
            (|spec| spec.mode = Mode::ReplicatedJob { max_concurrent: 0, completions: 3 }, [1, 0]),
            (|spec| spec.mode = Mode::ReplicatedJob { max_concurrent: 1, completions: 2 }, [0, 0]),
            (|spec| task(spec).container.data_references[0].id = "v2".into(), [0, 0]),
            (|spec| task(spec).container.registry_auth = Some(Default::default()), [0, 0]),
            (|spec| spec.schedule = None, [0, 0]),
        ];
        let (once, daily) = (job(None), job(schedule("@daily")));
        for (i, (change, expected)) in changes.into_iter().enumerate() {
            let runs = [after(&once, change).iteration - 1, after(&daily, change).iteration];
            assert_eq!(runs, expected, "change {i}");
        }
    }

    #[test]
    fn another_schedule_counts_from_its_update() {
        let daily = job(schedule("@daily"));
        assert_eq!(after(&daily, |spec| task(spec).force_update += 1).scheduled_until, Some(START));
        assert!(after(&daily, |spec| spec.schedule = schedule("@hourly")).scheduled_until > Some(START));
    }
}
