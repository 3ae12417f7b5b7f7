//! Judges a change of a service: whether the service now runs as its spec says, or will not do so soon.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use proto::model::{
    Availability, FailureAction, Health, HealthState, JobState, JobStatus, NodeState, RestartCondition,
    Service, Task, TaskId, TaskState, UpdateState, UpdateStatus,
};
use raft_store::Tables;

use super::count::desired_tasks;
use super::slot::{
    SlotId, SlotTasks, cause, finds_no_node, group, is_alive, is_up_to_date, may_still_run, slots,
};
use super::update_state::{self, PENDING_TIMEOUT, Serving, is_under_way};
use super::wait_reason::wait_reasons;
use super::{at_most_one, restart};

const IS_PENDING: &str = " is pending: ";

/// A slot with so many failed tasks has failed. Many programs fail once or twice while their database starts.
const MAX_FAILURES: u64 = 3;
/// The time in which the orchestrator pauses or rolls back an update after a failure, even across an election.
const DECISION_TIME: Duration = Duration::from_secs(60);
/// The time for which all tasks must run before a command about one service returns.
const STABLE_TIME: Duration = Duration::from_secs(5);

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
    match &service.job_status {
        Some(job) if service.spec.schedule.is_some() || is_taken_back(job, since) => Convergence::Converged,
        Some(job) => judge_run(view, service, job, since, now),
        None => judge(view, service, service.spec.update.monitor, since, now),
    }
}

/// Like [`convergence`], for a command about one service. Outside of an update it monitors tasks for a fixed
/// time, and it also waits until old tasks have stopped. It judges a job's run even if the job has a schedule.
pub fn settled_convergence<'a>(
    view: &'a Tables,
    service: &Service,
    since: SystemTime,
    now: SystemTime,
) -> Convergence<'a> {
    if let Some(job) = &service.job_status {
        return judge_run(view, service, job, since, now);
    }

    let verdict = judge(view, service, Duration::ZERO, since, now);
    if !matches!(verdict, Convergence::Converged) {
        return verdict;
    }

    let total = desired_tasks(view, service);
    let tasks = Vec::from_iter(view.tasks().by_service(&service.id).filter(|task| is_reported(view, task)));
    let has_surplus =
        tasks.len() as u64 > total || tasks.iter().any(|task| task.desired > TaskState::Running);
    let stable_at = tasks.iter().map(|task| task.status.since().max(since) + STABLE_TIME).max();

    let wake_up = stable_at.filter(|at| *at > now);
    if has_surplus || wake_up.is_some() {
        return Convergence::Progressing { done: total, total, wake_up };
    }
    Convergence::Converged
}

/// Returns whether the task may run on a node that would report its end.
fn is_reported(view: &Tables, task: &Task) -> bool {
    let node = task.node.as_ref().and_then(|id| view.node(id));
    may_still_run(view, task) && node.is_some_and(|node| node.status.state == NodeState::Ready)
}

fn judge<'a>(
    view: &'a Tables,
    service: &Service,
    monitor: Duration,
    since: SystemTime,
    now: SystemTime,
) -> Convergence<'a> {
    let slots = slots(view, service);
    if let Some(update) = service.update_status.as_ref().filter(|update| has_failed(update, since)) {
        return Convergence::recorded(&update.message, update.failed_task.as_ref(), &slots);
    }

    let decision_deadline = LazyCell::new(|| decision_deadline(view, service, &slots, now));
    let awaits_placement = LazyCell::new(|| awaits_placement(view, service, &slots));
    let mut done = 0;
    let mut wake_ups = Vec::new();
    for slot in slots.values() {
        if let Some(task) = ready_task(view, service, slot) {
            done += 1;
            wake_ups.extend(monitored_until(task, slot, monitor, since).filter(|at| *at > now));
        } else if let Some(task) = failed_task(view, service, slot, since) {
            if let Some(deadline) = decision_deadline.filter(|_| !task.status.is_registry_fault()) {
                wake_ups.push(deadline);
                continue;
            }
            return Convergence::failed(task);
        } else if let Some(phrase) = at_most_one::wait_phrase(view, service, slot).filter(|_| slot.exists()) {
            return Convergence::Failed { reason: format!("its task waits {phrase}"), task: None };
        } else if let Some(task) = pending_task(view, slot).filter(|_| !*awaits_placement) {
            let deadline = task.meta.created_at.max(since) + PENDING_TIMEOUT;
            if deadline <= now {
                return Convergence::unplaced(task);
            }
            wake_ups.push(deadline);
        }
    }

    let total = desired_tasks(view, service);
    let is_updating = || update_state::is_updating(view, service) && !service.spec.mode.is_global();
    if done < total || !wake_ups.is_empty() || is_under_way(service) || is_updating() {
        return Convergence::Progressing {
            done: done.min(total),
            total,
            wake_up: wake_ups.into_iter().min(),
        };
    }
    Convergence::Converged
}

/// A run that has not ended counts as failed if it may never end.
fn judge_run<'a>(
    view: &'a Tables,
    service: &Service,
    job: &JobStatus,
    since: SystemTime,
    now: SystemTime,
) -> Convergence<'a> {
    let tasks = view.tasks().by_service(&service.id).map(|task| &**task);
    let tasks = Vec::from_iter(tasks.filter(|task| task.job_iteration == job.iteration));
    let slots = group(service, tasks.iter().copied());
    match job.state {
        JobState::Complete => return Convergence::Converged,
        JobState::Failed => return Convergence::recorded(&job.message, job.failed_task.as_ref(), &slots),
        JobState::Waiting | JobState::Running => {}
    }

    let policy = &service.spec.task.restart;
    let is_endless = policy.condition != RestartCondition::None && policy.max_attempts == 0;
    let has = |slot: &SlotTasks<'_>, state| slot.not_removed().any(|task| task.status.state == state);
    let open = Vec::from_iter(slots.values().filter(|slot| !has(slot, TaskState::Complete)));
    let mut between_attempts = open.iter().filter(|slot| is_endless && !has(slot, TaskState::Running));
    if let Some(task) = between_attempts.find_map(|slot| failed_task(view, service, slot, since)) {
        return Convergence::failed(task);
    }

    // A placed task makes room for the others when it ends.
    let is_idle = !view.tasks().by_service(&service.id).any(|task| may_still_run(view, task));
    let pending = open.iter().find_map(|slot| pending_task(view, slot));
    let last_change =
        tasks.iter().map(|task| task.status.since()).chain(job.started_at).fold(since, SystemTime::max);
    let deadline =
        (is_idle && (pending.is_some() || tasks.is_empty())).then(|| last_change + PENDING_TIMEOUT);
    if deadline.is_some_and(|at| at <= now) {
        let without_tasks = || Convergence::Failed { reason: "no node has a task of it".into(), task: None };
        return pending.map_or_else(without_tasks, Convergence::unplaced);
    }

    let total = slots.len() as u64;
    Convergence::Progressing { done: total - open.len() as u64, total, wake_up: deadline }
}

/// Returns whether a stored reason says that a task has found no node.
pub fn is_about_placement(reason: &str) -> bool {
    reason.contains(IS_PENDING)
}

impl<'a> Convergence<'a> {
    fn failed(task: &'a Task) -> Self {
        let reason = format!("task {} {}: {}", task.annotations.name, task.status.state, cause(task));
        Self::Failed { reason, task: Some(task) }
    }

    fn unplaced(task: &Task) -> Self {
        let reason = format!("task {}{IS_PENDING}{}", task.annotations.name, task.status.err);
        Self::Failed { reason, task: None }
    }

    /// A failure that the service's status records, with the task that it blames.
    fn recorded(
        message: &str,
        failed_task: Option<&TaskId>,
        slots: &BTreeMap<SlotId, SlotTasks<'a>>,
    ) -> Self {
        let mut tasks = slots.values().flat_map(|slot| slot.tasks.iter().copied());
        Self::Failed { reason: message.into(), task: tasks.find(|task| Some(&task.id) == failed_task) }
    }

    /// Describes the progress in a few words.
    pub fn describe(&self, view: &Tables, service: &Service, now: SystemTime) -> String {
        let &Self::Progressing { done, total, .. } = self else { return String::new() };
        let verb = if service.spec.mode.is_job() { "completed" } else { "running" };
        let preparing = || {
            let live = view.tasks().by_service(&service.id).filter(|task| task.desired <= TaskState::Running);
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

fn has_failed(update: &UpdateStatus, since: SystemTime) -> bool {
    matches!(update.state, UpdateState::Paused | UpdateState::RollbackPaused)
        || (update.is_automatic_rollback && update.started_at >= Some(since))
}

/// A rollback does not run a job again, so the failure of the run that it takes back does not count.
fn is_taken_back(job: &JobStatus, since: SystemTime) -> bool {
    job.state == JobState::Failed && job.has_completed && job.started_at < Some(since)
}

/// The task of the current spec that runs, or that has completed and is not restarted.
fn ready_task<'a>(view: &Tables, service: &Service, slot: &SlotTasks<'a>) -> Option<&'a Task> {
    let running = slot.viable(view).rfind(|task| is_alive(task));
    let completed = || {
        let last = slot.not_removed().next_back().filter(|last| last.status.state == TaskState::Complete);
        last.filter(|_| !restart::is_allowed(slot, &service.spec.task.restart))
    };
    running
        .or_else(completed)
        .filter(|task| is_up_to_date(service, task) || is_left_alone(view, service, task))
}

/// An update of a global service skips the nodes that take no new tasks.
fn is_left_alone(view: &Tables, service: &Service, task: &Task) -> bool {
    let Some(node) = task.node.as_ref().and_then(|id| view.node(id)) else { return false };
    let is_skipped =
        node.availability() == Availability::Pause || node.status.state == NodeState::Disconnected;
    service.spec.mode.is_global() && is_skipped
}

/// Returns whether the update will pause or roll back unless its waiting tasks get a node.
fn awaits_placement(view: &Tables, service: &Service, slots: &BTreeMap<SlotId, SlotTasks<'_>>) -> bool {
    let viable = slots.values().flat_map(|slot| slot.viable(view));
    let running = Vec::from_iter(viable.filter(|task| is_alive(task)));
    let serving =
        if running.iter().any(|task| !is_up_to_date(service, task) && !is_left_alone(view, service, task)) {
            Serving::OldTasks
        } else if running.is_empty() {
            Serving::Nothing
        } else {
            Serving::OnlyNewTasks
        };
    is_under_way(service) && update_state::fails_without_node(service, serving)
}

/// Returns a time to look again if failed tasks may yet make the update pause or roll back. That result tells
/// the user more than the failure of one task.
fn decision_deadline(
    view: &Tables,
    service: &Service,
    slots: &BTreeMap<SlotId, SlotTasks<'_>>,
    now: SystemTime,
) -> Option<SystemTime> {
    let config = service.update_config();
    if !is_under_way(service) || config.failure_action == FailureAction::Continue {
        return None;
    }

    let failed = Vec::from_iter(slots.values().filter_map(|slot| update_state::failed_task(service, slot)));
    let last_failure = failed.iter().map(|task| task.status.since()).max()?;
    let ratio = failed.len() as f64 / desired_tasks(view, service).max(1) as f64;
    if ratio > f64::from(config.max_failure_ratio) {
        return Some(last_failure + DECISION_TIME).filter(|deadline| *deadline > now);
    }

    // These failures are tolerated, but failures in the remaining slots may not be.
    let is_untried = |slot: &SlotTasks<'_>| {
        slot.live().next().is_some()
            && ready_task(view, service, slot).is_none()
            && update_state::failed_task(service, slot).is_none()
    };
    let may_roll_back = config.failure_action == FailureAction::Rollback && slots.values().any(is_untried);
    may_roll_back.then_some(now + DECISION_TIME)
}

/// A broken program often fails soon after its start. A health check tells that sooner than waiting does. An older task is
/// monitored too if its predecessor has failed, or a service in a crash loop would pass between two crashes.
fn monitored_until(
    task: &Task,
    slot: &SlotTasks<'_>,
    monitor: Duration,
    since: SystemTime,
) -> Option<SystemTime> {
    let is_unproven = task.status.state == TaskState::Running && task.status.health().is_none();
    let predecessor = slot.not_removed().rfind(|other| other.id != task.id);
    let is_retry = predecessor.is_some_and(|other| other.status.state == TaskState::Failed);
    (is_unproven && (task.meta.created_at >= since || is_retry)).then(|| task.status.since() + monitor)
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

/// A task is not stuck if its predecessor will make room.
fn pending_task<'a>(view: &Tables, slot: &SlotTasks<'a>) -> Option<&'a Task> {
    let is_stopping =
        slot.tasks.iter().any(|task| task.desired > TaskState::Running && may_still_run(view, task));
    slot.live().next_back().filter(|task| finds_no_node(task) && !is_stopping)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::model::{Mode, Slot};
    use raft_store::Transaction;

    use super::*;
    use crate::fixtures::{in_state, node, service, store, task};

    #[tokio::test]
    async fn an_unchanged_service_does_not_pass_between_two_crashes() {
        let started = SystemTime::UNIX_EPOCH + Duration::from_secs(100);
        let monitor = Duration::from_secs(5);

        for (earlier, is_monitored) in [(TaskState::Shutdown, false), (TaskState::Failed, true)] {
            let mut web = service(1, &[]);
            Arc::make_mut(&mut web.spec).mode = Mode::Replicated { replicas: 1 };
            let mut tx = Transaction::trial_on(store().await.view(), started);
            tx.create(node(1));
            tx.create(web.clone());
            for (number, state) in [(1, earlier), (2, TaskState::Running)] {
                let mut task = Task { slot: Slot(1), ..in_state(task(number, &web, 1, &[]), state) };
                task.desired = state.min(TaskState::Shutdown);
                task.status.timestamp = started;
                tx.create(task);
            }

            let has_passed = |now| {
                let since = started + Duration::from_secs(1);
                matches!(judge(&tx, &web, monitor, since, now), Convergence::Converged)
            };
            assert_eq!(has_passed(started + Duration::from_secs(1)), !is_monitored);
            assert!(has_passed(started + monitor));
        }
    }
}
