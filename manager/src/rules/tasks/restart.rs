//! Decides whether a slot whose task has ended gets another one, and when that one may start.
//!
//! The restart policy applies to tasks that ended by themselves. A task that was lost with its node, or that the
//! orchestrator has stopped, is always replaced, and at once. The new task is created immediately and stays `Ready`
//! until the delay has passed, so that its image and networks are prepared meanwhile. After a rejected task, whose
//! preparation has failed, the delay passes before the new task is created: it would be prepared, and rejected, at
//! once.
//!
//! The delay is the policy's. It doubles with every task of the slot in a row that failed soon after it was
//! created, up to a minute (or the policy's delay, if that is longer). All of it is derived from the slot's
//! tasks, so the reaper keeps as many of them as `history_needed` says.

use std::time::{Duration, SystemTime};

use proto::model::ContainerSpec;
use proto::model::{RestartCondition, RestartPolicy, Service, Task, TaskState};
use raft_store::Tables;

use crate::rules::tasks::slot::{SlotTasks, is_same_spec, is_up_to_date, may_still_run, slots};

/// After this many failures in a row the delay no longer grows, however short the policy's is.
const FAILURES_UNTIL_MAX_DELAY: u64 = 7;

/// A new task waits for the one before it: for that one's grace period, and this time. A node that neither stops a task
/// nor goes down must not keep a service from running.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns whether the policy allows another task in the slot, which has no viable one.
pub(crate) fn is_allowed(slot: &SlotTasks<'_>, policy: &RestartPolicy) -> bool {
    let Some(last) = last_ended(slot) else { return true };
    meets_condition(last, policy) && !has_used_up_attempts(slot, last, policy)
}

/// Returns whether the service has no task left, and a slot that its restart policy does not fill again.
pub(crate) fn has_ended_for_good(view: &Tables, service: &Service) -> bool {
    let slots = slots(view, service);
    let is_empty = slots.values().all(|slot| slot.viable(view).next().is_none());
    is_empty && slots.values().any(|slot| !is_allowed(slot, &service.spec.task.restart))
}

/// Returns the last task of a slot whose attempts are used up, and what its status shall say about that.
pub(crate) fn given_up<'a>(slot: &SlotTasks<'a>, policy: &RestartPolicy) -> Option<(&'a Task, String)> {
    let last = last_ended(slot).filter(|last| meets_condition(last, policy))?;
    let attempts = policy.max_attempts;
    let mut note =
        format!("given up after {attempts} {}", if attempts == 1 { "restart" } else { "restarts" });
    if !policy.window.is_zero() {
        note = format!("{note} within {}", proto::units::duration(policy.window));
    }
    has_used_up_attempts(slot, last, policy).then_some((last, note))
}

fn last_ended<'a>(slot: &SlotTasks<'a>) -> Option<&'a Task> {
    let newest = slot.not_removed().next_back()?;
    slot.attempts().pop().filter(|task| task.id == newest.id && ended_by_itself(task))
}

fn meets_condition(last: &Task, policy: &RestartPolicy) -> bool {
    policy.restarts_after(last.status.state != TaskState::Complete)
}

fn has_used_up_attempts(slot: &SlotTasks<'_>, last: &Task, policy: &RestartPolicy) -> bool {
    policy.max_attempts > 0 && attempts(slot, last, policy.window) >= policy.max_attempts
}

/// Counts the restarts before `last` ended: the ends of earlier tasks of the same spec within the window, and the
/// restarts that nodes have made in place.
///
/// The time by which doubling has prolonged the delays does not count. Otherwise the attempts of a task that always
/// fails would leave the window before they are used up.
fn attempts(slot: &SlotTasks<'_>, last: &Task, window: Duration) -> u64 {
    let tasks = slot.attempts();
    let prolonged = prolonged_delays(&tasks);
    let mut prolonged_since = Duration::ZERO;
    let earlier = tasks.iter().zip(prolonged).rev().skip(1).filter(|(task, prolonged)| {
        prolonged_since += *prolonged;
        let age = last.status.since().duration_since(task.status.since()).unwrap_or_default();
        let is_within_window = window.is_zero() || age.saturating_sub(prolonged_since) <= window;
        ended_by_itself(task) && has_same_spec(task, last) && is_within_window
    });
    let in_place =
        |task: &Task| task.status.container.as_ref().map_or(0, |container| u64::from(container.restarts));
    in_place(last) + earlier.map(|(task, _)| 1 + in_place(task)).sum::<u64>()
}

/// For each of the tasks, which are ordered by age, the time by which the delay after it was longer than the policy's.
fn prolonged_delays(tasks: &[&Task]) -> Vec<Duration> {
    let mut failures = 0;
    let mut previous: Option<&Task> = None;
    let prolonged = tasks.iter().map(|task| {
        let policy = &task.spec.restart;
        let in_a_row =
            if previous.is_some_and(|previous| has_same_spec(previous, task)) { failures } else { 0 };
        failures = if has_failed_soon(task, policy) { in_a_row + 1 } else { 0 };
        previous = Some(task);
        policy.delay_after(failures).saturating_sub(policy.delay)
    });
    prolonged.collect()
}

/// The number of ended tasks of a slot from which decisions are derived. The reaper keeps at least so many: the last
/// one, the attempts before it, and those that have doubled the delay before these. After a fault of a node it takes two
/// to know whether it was the first.
pub(crate) fn history_needed(last_ended: &Task, policy: &RestartPolicy) -> u64 {
    match (policy.condition, policy.max_attempts) {
        (RestartCondition::None, _) | (_, 0) => 1 + u64::from(last_ended.status.is_node_fault()),
        (_, attempts) => attempts.saturating_add(1 + FAILURES_UNTIL_MAX_DELAY),
    }
}

/// The time until which the slot stays without another task. None if that one is created at once.
pub(crate) fn creation_delayed_until(service: &Service, slot: &SlotTasks<'_>) -> Option<SystemTime> {
    let earlier = slot.attempts();
    let last = earlier.last().filter(|last| is_up_to_date(service, last) && was_rejected(last))?;
    Some(last.status.since() + delay_after(&earlier))
}

/// The time until which a slot of a job stays without another task.
pub(crate) fn end_of_delay(slot: &SlotTasks<'_>) -> Option<SystemTime> {
    let earlier = slot.attempts();
    let last = earlier.last().filter(|last| ended_by_itself(last))?;
    Some(last.status.since() + delay_after(&earlier))
}

/// The time at which a task that is created now may start. `stopping` are the tasks of the slot that the same plan
/// stops.
pub(crate) fn start_of_new_task(
    view: &Tables,
    service: &Service,
    slot: &SlotTasks<'_>,
    stopping: &[&Task],
    now: SystemTime,
) -> SystemTime {
    let earlier = slot.attempts();
    let is_restart = earlier.last().is_some_and(|last| is_up_to_date(service, last) && !was_rejected(last));
    let delay = if is_restart { delay_after(&earlier) } else { Duration::ZERO };
    let delayed_since = delayed_since(&earlier, slot.not_removed().next_back()).unwrap_or(now);
    (delayed_since + delay).max(now + stop_timeout(view, &slot.tasks, stopping))
}

/// The time at which `task`, whose desired state is `Ready`, may start.
pub(crate) fn start_of(view: &Tables, slot: &SlotTasks<'_>, task: &Task) -> SystemTime {
    // In a start-first update the old task continues to run beside the new one, which is not a restart.
    let goes_on = |other: &&Task| other.desired <= TaskState::Running && !other.status.state.is_terminal();
    let earlier =
        slot.attempts().into_iter().take_while(|other| other.id != task.id).filter(|other| !goes_on(other));
    let earlier: Vec<&Task> = earlier.collect();
    let is_restart = earlier.last().is_some_and(|last| has_same_spec(last, task) && !was_rejected(last));
    let delay = if is_restart { delay_after(&earlier) } else { Duration::ZERO };
    let previous = slot.not_removed().rfind(|other| !goes_on(other));
    let delayed_since = delayed_since(&earlier, previous).unwrap_or(task.meta.created_at);

    // The predecessor may have been told to stop long after `task` was created.
    let stopping =
        slot.tasks.iter().filter(|old| old.desired > TaskState::Running && may_still_run(view, old));
    let waits_since = stopping.map(|old| old.meta.updated_at).fold(task.meta.created_at, SystemTime::max);
    (delayed_since + delay).max(waits_since + stop_timeout(view, &slot.tasks, &[]))
}

/// The beginning of the delay, if the `previous` task has waited for it already and then found a path missing.
fn delayed_since(attempts: &[&Task], previous: Option<&Task>) -> Option<SystemTime> {
    let last = attempts.last().filter(|_| previous.is_some_and(|task| task.status.is_missing_path()));
    last.map(|last| last.status.since())
}

/// The time for which the next task waits for the end of those before it.
fn stop_timeout(view: &Tables, tasks: &[&Task], stopping: &[&Task]) -> Duration {
    let told_earlier = tasks.iter().filter(|task| task.desired > TaskState::Running);
    let running = told_earlier.chain(stopping).filter(|task| may_still_run(view, task));
    running.map(|task| time_to_stop(task)).max().unwrap_or_default()
}

/// The longest time for which others wait until the task has stopped.
pub(crate) fn time_to_stop(task: &Task) -> Duration {
    let grace = task.spec.container.stop_grace_period.unwrap_or(ContainerSpec::DEFAULT_STOP_GRACE_PERIOD);

    // The open requests of routes can hold back the stop signal for another grace period.
    let is_on_ingress = task.endpoint.as_ref().is_some_and(|endpoint| endpoint.ingress.is_some());
    let request_grace = if is_on_ingress { grace } else { Duration::ZERO };

    request_grace + grace + STOP_TIMEOUT
}

/// The delay before a task that follows `tasks`, which are ordered by age, and has the spec of the last one.
fn delay_after(tasks: &[&Task]) -> Duration {
    let Some(last) = tasks.last().filter(|task| ended_by_itself(task)) else { return Duration::ZERO };
    let policy = &last.spec.restart;
    let of_same_spec = tasks.iter().rev().take_while(|task| has_same_spec(task, last));
    let failures = of_same_spec.take_while(|task| has_failed_soon(task, policy)).count();
    policy.delay_after(u32::try_from(failures).unwrap_or(u32::MAX))
}

fn has_failed_soon(task: &Task, policy: &RestartPolicy) -> bool {
    let has_failed = matches!(task.status.state, TaskState::Failed | TaskState::Rejected);
    let age = task.status.since().duration_since(task.meta.created_at).unwrap_or_default();
    has_failed && policy.is_early(age)
}

fn was_rejected(task: &Task) -> bool {
    task.status.state == TaskState::Rejected
}

pub(crate) fn ended_by_itself(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Complete | TaskState::Failed | TaskState::Rejected)
}

fn has_same_spec(a: &Task, b: &Task) -> bool {
    is_same_spec((a.spec_version, &a.spec), (b.spec_version, &b.spec))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::model::Endpoint;

    use super::*;
    use crate::fixtures::{network_id, service, task};

    #[test]
    fn others_also_wait_for_the_open_requests_of_a_task() {
        let mut task = task(1, &service(1, &[]), 1, &[]);
        Arc::make_mut(&mut task.spec).container.stop_grace_period = Some(Duration::from_mins(5));
        assert_eq!(time_to_stop(&task), Duration::from_mins(6));

        task.endpoint = Some(Endpoint { ingress: Some(network_id(1)), ..Endpoint::default() });
        assert_eq!(time_to_stop(&task), Duration::from_mins(11));
    }

    #[test]
    fn the_delay_doubles_from_the_second_failure_on() {
        let secs = |delay, failures| {
            RestartPolicy { delay: Duration::from_secs(delay), ..RestartPolicy::default() }
                .delay_after(failures)
                .as_secs()
        };
        assert_eq!([0, 1, 2, 3, 4, 5, 99].map(|failures| secs(5, failures)), [5, 5, 10, 20, 40, 60, 60]);
        assert_eq!([0, 1, 2, 3].map(|failures| secs(0, failures)), [0, 0, 2, 4]);
        assert_eq!([1, 2, 9].map(|failures| secs(300, failures)), [300, 300, 300]);
        let failures = u32::try_from(FAILURES_UNTIL_MAX_DELAY).unwrap();
        assert_eq!([failures - 1, failures].map(|failures| secs(0, failures)), [32, 60]);
    }
}
