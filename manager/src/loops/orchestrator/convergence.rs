//! Judges a change of a service: whether the service now runs as its spec says, or will not do so soon.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use proto::model::{Health, HealthState, JobState, JobStatus, Service, Task, TaskState, UpdateState};
use raft_store::Tables;

use super::slot::{SlotId, SlotTasks, cause, is_up_to_date, may_still_run, slots};
use super::{at_most_one, desired_tasks, restart, rollback, update, wait_reasons};

/// A slot with so many failed tasks has failed. Many programs fail once or twice while their database starts.
const MAX_FAILURES: u64 = 3;
/// The time for which a task may wait for a node or an address.
const PENDING_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub enum Convergence<'a> {
    /// The verdict may change at `wake_up` although nothing else does.
    Progressing {
        done: u64,
        total: u64,
        wake_up: Option<SystemTime>,
    },
    Converged,
    Failed {
        reason: String,
        task: Option<&'a Task>,
    },
}

/// `since` is the time of the change. A task that failed before it, and is restarted, does not count.
pub fn convergence<'a>(
    view: &'a Tables,
    service: &Service,
    since: SystemTime,
    now: SystemTime,
) -> Convergence<'a> {
    let mut slots = slots(view, service);
    if let Some(job) = &service.job_status {
        slots.values_mut().for_each(|slot| slot.tasks.retain(|task| task.job_iteration == job.iteration));
    }
    if let Some(verdict) = recorded_verdict(service, &slots, since) {
        return verdict;
    }
    let (mut done, mut wake_ups) = (0, Vec::new());
    for slot in slots.values() {
        if let Some(task) = ready_task(view, service, slot) {
            done += 1;
            wake_ups.extend(monitored_until(service, task, since).filter(|at| *at > now));
        } else if let Some(task) = failed_task(view, service, slot, since) {
            let reason = format!("task {} {}: {}", task.annotations.name, task.status.state, cause(task));
            return Convergence::Failed { reason, task: Some(task) };
        } else if let Some(phrase) = at_most_one::wait_phrase(view, service, slot).filter(|_| slot.exists()) {
            return Convergence::Failed { reason: format!("its task waits {phrase}"), task: None };
        } else if let Some(task) = pending_task(view, slot) {
            let deadline = task.meta.created_at.max(since) + PENDING_TIMEOUT;
            if deadline <= now {
                let reason = format!("task {} is pending: {}", task.annotations.name, task.status.err);
                return Convergence::Failed { reason, task: None };
            }
            wake_ups.push(deadline);
        }
    }
    let total = if service.spec.mode.is_job() { slots.len() as u64 } else { desired_tasks(view, service) };
    let is_updating = || update::is_updating(view, service) && !service.spec.mode.is_global();
    let has_status =
        service.update_status.as_ref().is_some_and(|status| status.state == UpdateState::Updating);
    if done < total || !wake_ups.is_empty() || service.spec.mode.is_job() || has_status || is_updating() {
        return Convergence::Progressing {
            done: done.min(total),
            total,
            wake_up: wake_ups.into_iter().min(),
        };
    }
    Convergence::Converged
}

impl Convergence<'_> {
    /// Describes the progress in a few words.
    pub fn describe(&self, view: &Tables, service: &Service, now: SystemTime) -> String {
        let &Self::Progressing { done, total, .. } = self else { return String::new() };
        let verb = if service.spec.mode.is_job() { "completed" } else { "running" };
        let preparing = || {
            let live = view.tasks_by_service(&service.id).filter(|task| task.desired <= TaskState::Running);
            let mut starting = live.filter(|task| task.status.state < TaskState::Running);
            let is_telling = |task: &Task| !task.status.err.is_empty() || task.status.message.contains(':');
            starting.find(|task| is_telling(task)).map(|task| cause(task).to_owned())
        };
        match wait_reasons(view, service, now).next().map(|(_, reason)| reason).or_else(preparing) {
            Some(detail) => format!("{done}/{total} {verb}, {detail}"),
            None => format!("{done}/{total} {verb}"),
        }
    }
}

/// The end of a job's run, or the failure of an update, as the service's status has it.
fn recorded_verdict<'a>(
    service: &Service,
    slots: &BTreeMap<SlotId, SlotTasks<'a>>,
    since: SystemTime,
) -> Option<Convergence<'a>> {
    let reason = match (&service.job_status, &service.update_status) {
        (Some(job), _) if service.spec.schedule.is_some() || is_done(job, since) => {
            return Some(Convergence::Converged);
        }
        (Some(job), _) if job.state == JobState::Failed => &job.message,
        (None, Some(update)) if matches!(update.state, UpdateState::Paused | UpdateState::RollbackPaused) => {
            &update.message
        }
        (None, Some(update))
            if update.message.starts_with(rollback::MESSAGE) && update.started_at >= Some(since) =>
        {
            &update.message
        }
        _ => return None,
    };
    let mut tasks = slots.values().flat_map(|slot| slot.tasks.iter().copied());
    Some(Convergence::Failed {
        reason: reason.clone(),
        task: tasks.find(|task| reason.contains(task.id.as_str())),
    })
}

/// A rollback does not run a job again, so the failure of the run that it takes back does not count.
fn is_done(job: &JobStatus, since: SystemTime) -> bool {
    job.state == JobState::Complete
        || (job.state == JobState::Failed && job.has_completed && job.started_at < Some(since))
}

/// The task of the current spec that runs, or that has completed and is not restarted.
fn ready_task<'a>(view: &Tables, service: &Service, slot: &SlotTasks<'a>) -> Option<&'a Task> {
    let running = slot.viable(view).rfind(|task| update::is_alive(task) && !service.spec.mode.is_job());
    let completed = || {
        let last = slot.not_removed().next_back().filter(|last| last.status.state == TaskState::Complete);
        last.filter(|_| service.spec.mode.is_job() || !restart::is_allowed(slot, &service.spec.task.restart))
    };
    running.or_else(completed).filter(|task| is_up_to_date(service, task))
}

/// A broken program often fails soon after its start. A health check tells that sooner than waiting does.
fn monitored_until(service: &Service, task: &Task, since: SystemTime) -> Option<SystemTime> {
    let is_unproven = task.status.state == TaskState::Running && task.status.health().is_none();
    (is_unproven && task.meta.created_at >= since).then(|| task.status.since() + service.spec.update.monitor)
}

fn failed_task<'a>(
    view: &Tables,
    service: &Service,
    slot: &SlotTasks<'a>,
    since: SystemTime,
) -> Option<&'a Task> {
    let mut ended = slot.attempts();
    ended.retain(|task| restart::ended_by_itself(task) && is_up_to_date(service, task));
    let last = ended.last()?;
    let history =
        view.cluster().map_or(MAX_FAILURES, |it| it.spec.orchestration.task_history_retention_limit);
    let is_conclusive = ended.len() as u64 >= MAX_FAILURES.min(history) || has_outlasted_slow_start(last);
    let has_failed_since = is_conclusive && last.status.since() >= since;
    (has_failed_since || !restart::is_allowed(slot, &service.spec.task.restart)).then_some(last)
}

/// A task that has not become healthy in all the time for a slow start need not fail twice more.
fn has_outlasted_slow_start(task: &Task) -> bool {
    let age = task.status.since().duration_since(task.meta.created_at).unwrap_or_default();
    let is_unhealthy = |health: &Health| health.state == HealthState::Unhealthy && !health.succeeded;
    task.slow_start_limit().is_some_and(|limit| age >= limit)
        && task.status.health().is_some_and(is_unhealthy)
}

/// A task is not stuck if its predecessor will make room, or if it waits for the owner of its network namespace.
fn pending_task<'a>(view: &Tables, slot: &SlotTasks<'a>) -> Option<&'a Task> {
    let is_stopping =
        slot.tasks.iter().any(|task| task.desired > TaskState::Running && may_still_run(view, task));
    let task = slot.live().next_back().filter(|task| task.spec.network_owner.is_none() && !is_stopping)?;
    (task.status.state <= TaskState::Pending && !task.status.err.is_empty()).then_some(task)
}
