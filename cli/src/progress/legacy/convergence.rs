//! Decides whether a service has converged, that is, runs as its spec says. A service whose tasks run only once has
//! converged when they have ended.

use std::time::Duration;

use proto::model::{Mode, RestartCondition, Service, Task, TaskState};

use crate::progress::slots::{Slots, current_task, has_failed, pending_task};
use crate::progress::verdict::{describe_ends, describe_repeated_end, is_updating};

/// Time after which a task that no node can take makes the command fail. Until then a node may become free.
pub const PENDING_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which all tasks must run before the service counts as converged. Broken programs often fail soon
/// after their start.
pub const STABLE_TIME: Duration = Duration::from_secs(5);
/// Failed tasks in one slot that make the command fail. A single failure may be an accident.
const MAX_FAILURES: usize = 2;

/// The progress of a service towards running as its spec says.
#[derive(Debug, PartialEq)]
pub enum Convergence<'a> {
    Progressing,
    /// All tasks run, but the managers still monitor them, or old ones still stop.
    Settling,
    Converged,
    /// All tasks have ended, and the service wants no others. The text has their exit codes.
    Ended(String),
    /// The service will not converge soon, because of this task.
    Failed(String, &'a Task),
}

/// The slots that are as they should be, of all that should have a task.
#[derive(Debug, PartialEq, Eq)]
pub struct Count {
    pub done: usize,
    pub total: usize,
}

impl Count {
    pub fn of(service: &Service, slots: &Slots) -> Self {
        let is_used = |tasks: &&Vec<Task>| current_task(tasks).or(ended_task(service, tasks)).is_some();
        let total = match service.spec.mode {
            Mode::Replicated { replicas } => usize::try_from(replicas).unwrap_or(usize::MAX),
            _ => slots.values().filter(is_used).count(),
        };
        // An outdated task that an update has left, as on a paused node, must not keep the command waiting.
        let counts = |task: &Task| !is_updating(service) || task.is_current_for(service);
        let is_done = |tasks: &&Vec<Task>| {
            running_task(tasks).is_some_and(counts) || ended_task(service, tasks).is_some()
        };
        Self { done: slots.values().filter(is_done).count(), total }
    }
}

impl<'a> Convergence<'a> {
    /// `stopping`: old tasks still have to stop. `waited`: how long the command has waited.
    pub fn of(service: &Service, slots: &'a Slots, stopping: bool, waited: Duration) -> Self {
        if let Some((reason, task)) = slots.values().find_map(|tasks| failure(service, tasks, waited)) {
            return Self::Failed(reason, task);
        }
        let Count { done, total } = Count::of(service, slots);
        let ended: Vec<&Task> = slots.values().filter_map(|tasks| ended_task(service, tasks)).collect();
        if done != total {
            Self::Progressing
        } else if is_updating(service) || stopping {
            Self::Settling
        } else if ended.len() == total && total > 0 {
            Self::Ended(describe_ends(&ended))
        } else {
            Self::Converged
        }
    }
}

pub fn running_task(tasks: &[Task]) -> Option<&Task> {
    current_task(tasks).filter(|task| task.status.state == TaskState::Running && !task.status.has_died())
}

/// The last task of a slot if it has ended successfully and the restart policy wants no other one.
fn ended_task<'a>(service: &Service, tasks: &'a [Task]) -> Option<&'a Task> {
    let may_end = service.spec.task.restart.condition != RestartCondition::Any;
    last_task(service, tasks).filter(|last| may_end && last.status.state == TaskState::Complete)
}

/// The last task of a slot if it has failed and the restart policy allows no other one.
fn finally_failed_task<'a>(service: &Service, tasks: &'a [Task]) -> Option<&'a Task> {
    let runs_once = service.spec.task.restart.condition == RestartCondition::None;
    last_task(service, tasks).filter(|task| {
        task.status.is_given_up || (runs_once && has_failed(service, task) && !task.status.is_node_fault())
    })
}

/// The last task of a slot, unless an update will replace it. Scaling makes a new version of the spec and replaces none.
fn last_task<'a>(service: &Service, tasks: &'a [Task]) -> Option<&'a Task> {
    let last = tasks.iter().rev().find(|task| task.desired < TaskState::Remove)?;
    (last.spec_version >= service.spec_version || last.is_current_for(service)).then_some(last)
}

/// The reason why a slot will not have a running task soon, if there is one.
fn failure<'a>(service: &Service, tasks: &'a [Task], waited: Duration) -> Option<(String, &'a Task)> {
    if running_task(tasks).is_some() {
        return None;
    }
    let condition = service.spec.task.restart.condition;
    let updated = tasks.iter().filter(|task| task.spec_version >= service.spec_version);
    let is_failure = |task: &&Task| match task.status.state {
        TaskState::Complete => condition == RestartCondition::Any && is_short(task),
        _ => has_failed(service, task),
    };
    let failures: Vec<&Task> = updated.filter(is_failure).collect();
    let repeated = failures.last().copied().filter(|_| failures.len() >= MAX_FAILURES);
    if let Some(last) = finally_failed_task(service, tasks).or(repeated) {
        let name = &last.annotations.name;
        let reason = match last.status.state {
            TaskState::Complete if !last.status.is_given_up => describe_repeated_end(last),
            state => format!("task {name} {state}: {}", last.status.err),
        };
        return Some((reason, last));
    }
    let pending = pending_task(tasks).filter(|_| waited >= PENDING_TIMEOUT)?;
    Some((format!("task {} is pending: {}", pending.annotations.name, pending.status.err), pending))
}

/// Returns whether the task has ended too soon for the service to converge. Before its start it may have waited for the
/// delay of restarts.
fn is_short(task: &Task) -> bool {
    let age = task.status.since().duration_since(task.meta.created_at).unwrap_or_default();
    age < task.spec.restart.delay.saturating_add(STABLE_TIME)
}

#[cfg(test)]
mod tests {
    use proto::model::{ContainerStatus, TaskCause, UpdateState};

    use super::*;
    use crate::progress::fixtures::{service, task, updated, with_status};
    use crate::progress::slots::group_by_slot;

    /// Describes the convergence in a few words, or by its text.
    fn converge(service: &Service, tasks: Vec<Task>) -> String {
        let slots = group_by_slot(service, tasks);
        let Count { done, total } = Count::of(service, &slots);
        match Convergence::of(service, &slots, false, Duration::ZERO) {
            Convergence::Progressing => format!("{done} of {total}"),
            Convergence::Settling => "settling".into(),
            Convergence::Converged => "converged".into(),
            Convergence::Ended(text) => text,
            Convergence::Failed(reason, _) => format!("failed: {reason}"),
        }
    }

    #[test]
    fn tasks_that_run_once_converge_when_they_have_ended() {
        let ended = "task job.1 has ended with exit code 0";
        for condition in [RestartCondition::None, RestartCondition::OnFailure] {
            let one = service(condition, Mode::Replicated { replicas: 1 });
            let run = |state| converge(&one, vec![task(&one, 1, state, 0)]);
            assert_eq!(run(TaskState::Starting), "0 of 1");
            assert_eq!(run(TaskState::Running), "converged");
            assert_eq!(run(TaskState::Complete), ended);
            // The process has ended, and a busy node has not removed its network yet.
            let mut exited = task(&one, 1, TaskState::Running, 0);
            exited.status.container = Some(ContainerStatus::default());
            assert_eq!(converge(&one, vec![exited]), "0 of 1");
            let global = service(condition, Mode::Global);
            assert_eq!(converge(&global, vec![task(&global, 1, TaskState::Complete, 0)]), ended);
        }
        let two = service(RestartCondition::None, Mode::Replicated { replicas: 2 });
        let half = vec![task(&two, 1, TaskState::Complete, 0), task(&two, 2, TaskState::Starting, 0)];
        assert_eq!(converge(&two, half), "1 of 2");
    }

    #[test]
    fn an_update_counts_only_its_own_tasks() {
        let old = service(RestartCondition::Any, Mode::Replicated { replicas: 2 });
        let new = with_status(&updated(&old), UpdateState::Updating, "");
        let running = |service: &Service, slot| Task {
            spec_version: service.spec_version,
            ..task(service, slot, TaskState::Running, 0)
        };
        assert_eq!(converge(&new, vec![running(&new, 1), running(&old, 2)]), "1 of 2");
        assert_eq!(converge(&new, vec![running(&new, 1), running(&new, 2)]), "settling");
        let completed = with_status(&new, UpdateState::Completed, "");
        assert_eq!(converge(&completed, vec![running(&new, 1), running(&old, 2)]), "converged");
    }

    #[test]
    fn a_failure_and_tasks_that_end_again_and_again_are_reported() {
        let reason = |condition, tasks: &[(TaskState, i32)]| {
            let service = service(condition, Mode::Replicated { replicas: 1 });
            let tasks = tasks.iter().map(|(state, exit_code)| task(&service, 1, *state, *exit_code));
            converge(&service, tasks.collect())
        };
        let failed = reason(RestartCondition::None, &[(TaskState::Failed, 3)]);
        assert_eq!(failed, "failed: task job.1 failed: task: non-zero exit (3)");
        let again = reason(RestartCondition::Any, &[(TaskState::Complete, 0), (TaskState::Complete, 0)]);
        assert!(again.starts_with("failed: ") && again.contains("--restart-condition none"), "{again}");
    }

    #[test]
    fn a_missing_path_is_a_failure_only_if_the_task_cannot_go_elsewhere() {
        for (mode, fails) in [(Mode::Replicated { replicas: 1 }, false), (Mode::Global, true)] {
            let service = service(RestartCondition::Any, mode);
            let mut rejected = task(&service, 1, TaskState::Rejected, 0);
            rejected.status.cause = TaskCause::MissingPath;
            assert_eq!(converge(&service, vec![rejected; 2]).starts_with("failed: "), fails, "{mode:?}");
        }
    }

    #[test]
    fn a_slot_that_has_failed_for_good_before_the_service_was_scaled_is_reported() {
        for (condition, state, err) in [
            (RestartCondition::None, TaskState::Failed, "task: non-zero exit (3)"),
            (RestartCondition::Any, TaskState::Complete, "given up after 1 restart"),
        ] {
            let scaled = Service { spec_version: 2, ..service(condition, Mode::Replicated { replicas: 2 }) };
            let mut old = task(&scaled, 1, state, 0);
            old.status.err = err.into();
            old.status.is_given_up = condition == RestartCondition::Any;
            let convergence = converge(&scaled, vec![old, task(&scaled, 2, TaskState::Running, 0)]);
            assert_eq!(convergence, format!("failed: task job.1 {state}: {err}"));
        }
    }

    #[test]
    fn tasks_that_end_after_a_while_are_no_failures() {
        let service = service(RestartCondition::Any, Mode::Replicated { replicas: 1 });
        let mut ended = task(&service, 1, TaskState::Complete, 0);
        ended.status.timestamp += Duration::from_secs(60);
        assert_eq!(converge(&service, vec![ended; 2]), "0 of 1");
    }
}
