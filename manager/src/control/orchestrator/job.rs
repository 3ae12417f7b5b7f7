//! Plans a job: the tasks of its present `run`, and the next run by its `schedule`.
//!
//! The service has the number and the state of the run, and each task the number of its run. A run that has ended gets
//! no more tasks, so its tasks are only history.

mod run;
mod schedule;

use std::time::{Duration, SystemTime};

use proto::model::{JobState, JobStatus, Service, Task, TaskId, TaskState};
use proto::units;
use raft_store::Tables;
use ring::digest::{SHA256, digest};

use super::Action;
use super::service_plan::ServicePlan;
use crate::rules::tasks::job::{Run, has_completed, stopped_run};
use crate::rules::tasks::slot::SlotId;
use crate::rules::tasks::status::job_status;

pub(super) fn plan(view: &Tables, service: &Service, now: SystemTime, lead: Duration) -> ServicePlan {
    let before = job_status(service);
    let (mut plan, mut status) = plan_run(view, service, &before, now);
    if let Some(schedule) = &service.spec.schedule {
        let until = before.scheduled_until.unwrap_or(service.meta.updated_at);
        let was_running = before.state == JobState::Running;
        let next = schedule::plan(schedule, status, until, was_running, now, lead);
        if next.status.iteration == before.iteration {
            status = next.status;
        } else {
            (plan, status) = plan_run(view, service, &next.status, now);
        }
        next.wake_up.into_iter().for_each(|at| plan.wake_up_at(at));
    }
    if status != before {
        let (service, spec_version) = (service.id.clone(), service.spec_version);
        plan.actions.insert(0, Action::SetJobStatus { service, spec_version, before, status });
    }
    plan
}

/// A run that has passed its time limit fails, which makes its tasks history.
fn plan_run(
    view: &Tables,
    service: &Service,
    status: &JobStatus,
    now: SystemTime,
) -> (ServicePlan, JobStatus) {
    let (mut plan, next) = run::plan(&Run::of(view, service, status), now);
    let limit = service.spec.timeout.zip(next.started_at).filter(|_| next.state == JobState::Running);
    let Some((timeout, started_at)) = limit else { return (plan, next) };

    if started_at + timeout > now {
        plan.wake_up_at(started_at + timeout);
        return (plan, next);
    }
    let message = format!("job failed since it reached its time limit of {}", units::duration(timeout));
    run::plan(&Run::of(view, service, &stopped_run(view, service, &next, message)), now)
}

/// Stops a task, and keeps the record that it has completed.
pub(super) fn end(task: &Task, plan: &mut ServicePlan) {
    plan.raise_desired_state(
        task,
        if has_completed(task) { TaskState::Complete } else { TaskState::Shutdown },
    );
}

/// The id of the task that follows `previous` in a slot of a run. Each plan arrives at the same id, and the store has an
/// id only once. The predecessor stands for the attempt, since the reaper removes the tasks that one could count.
fn task_id(service: &Service, iteration: u64, slot: &SlotId, previous: Option<&Task>) -> TaskId {
    let previous = previous.map_or("", |task| task.id.as_str());
    let hash = digest(&SHA256, format!("{}/{iteration}/{slot}/{previous}", service.id).as_bytes());
    TaskId::from_random(hash.as_ref().iter().take(16).fold(0, |bits, byte| (bits << 8) | u128::from(*byte)))
}
