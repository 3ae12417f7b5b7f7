//! Judges a service as `swarmctl` 0.3 did, only for managers up to that release, which serve no verdict.
//!
//! New rules belong into the managers' `orchestrator::convergence`, not here.

mod convergence;
pub mod job;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use proto::model::{FailureAction, Node, NodeId, NodeState, Service, Task, TaskState, UpdateState};

use self::convergence::{Convergence, Count, STABLE_TIME, running_task};
use super::slots::Slots;
use super::verdict::{Progress, Verdict, is_updating, update_state};
use crate::client::Client;
use crate::client::resolve::Named as _;

/// Time that the managers have to pause or roll back an update after a failure that they may tolerate.
const REACTION_TIME: Duration = Duration::from_secs(2);
/// The same after a failure that must end the update. It passes only while the managers have no leader.
const DECISION_TIME: Duration = Duration::from_secs(60);

pub struct Judge {
    start: Instant,
    stable_since: Option<Instant>,
    failing_since: Option<Instant>,
}

impl Judge {
    pub fn new() -> Self {
        Self { start: Instant::now(), stable_since: None, failing_since: None }
    }

    pub async fn progress<'t>(
        &mut self,
        client: &Client,
        service: &Service,
        slots: &'t Slots,
    ) -> Result<Progress<'t>> {
        let Count { done, total } = Count::of(service, slots);
        let stopping = has_stopping_tasks(client, slots).await?;
        Ok(Progress {
            count: Some((done, total)),
            verdict: self.verdict(service, slots, stopping, Instant::now()),
        })
    }

    fn verdict<'t>(
        &mut self,
        service: &Service,
        slots: &'t Slots,
        stopping: bool,
        now: Instant,
    ) -> Option<Verdict<'t>> {
        if let Some(paused) = Verdict::paused(service, slots) {
            return Some(paused);
        }

        let stable_since = self.stable_since.take();
        let failing_since = self.failing_since.take();
        match Convergence::of(service, slots, stopping, now - self.start) {
            Convergence::Progressing => None,
            Convergence::Ended(message) => Some(Verdict::Converged(message)),
            Convergence::Failed(reason, task) => {
                let failing = now - *self.failing_since.insert(failing_since.unwrap_or(now));
                let patience = if ends_update(service, task) { DECISION_TIME } else { REACTION_TIME };
                let is_open =
                    (is_updating(service) && failing < patience) || may_roll_back(service, slots, task);
                (!is_open).then(|| Verdict::failed(service, &reason, Some(task)))
            }
            // The time in which the managers monitor the tasks counts as stable time too.
            running @ (Convergence::Settling | Convergence::Converged) => {
                let stable = now - *self.stable_since.insert(stable_since.unwrap_or(now));
                (running == Convergence::Converged && stable >= STABLE_TIME)
                    .then(|| Verdict::converged(service))
            }
        }
    }
}

/// Returns whether the managers will pause or roll back the update because `task` has failed.
fn ends_update(service: &Service, task: &Task) -> bool {
    let config = &service.spec.update;
    let status = &task.status;
    config.failure_action != FailureAction::Continue
        && config.max_failure_ratio == 0.0
        && task.spec_version >= service.spec_version
        && status.state.is_terminal()
        && !status.is_registry_fault()
}

/// Returns whether the update tolerates the failure of `task`, and goes on to slots whose failures would roll it back.
fn may_roll_back(service: &Service, slots: &Slots, task: &Task) -> bool {
    let is_outdated =
        |tasks: &Vec<Task>| running_task(tasks).is_some_and(|task| !task.is_current_for(service));
    let config = &service.spec.update;
    update_state(service) == UpdateState::Updating
        && config.failure_action == FailureAction::Rollback
        && config.max_failure_ratio > 0.0
        && task.status.state.is_terminal()
        && !task.status.is_registry_fault()
        && slots.values().any(is_outdated)
}

/// Returns whether old tasks still have to stop. Those on nodes that are not ready do not count: such a node
/// does not report that they have stopped.
async fn has_stopping_tasks(client: &Client, slots: &Slots) -> Result<bool> {
    let stopping = slots.values().flatten().filter(|task| is_stopping(task));
    let node_ids: BTreeSet<&NodeId> = stopping.filter_map(|task| task.node.as_ref()).collect();
    if node_ids.is_empty() {
        return Ok(false);
    }
    let nodes = Node::list(client, vec![], node_ids.iter().map(ToString::to_string).collect()).await?;
    Ok(nodes.iter().any(|node| node.status.state == NodeState::Ready))
}

fn is_stopping(task: &Task) -> bool {
    task.desired > TaskState::Running && !task.status.state.is_terminal()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::model::{Mode, RestartCondition};

    use super::super::fixtures::{service, task, updated, with_status};
    use super::super::slots;
    use super::*;

    fn task_of(service: &Service, slot: u64, state: TaskState, exit_code: i32) -> Task {
        Task { spec_version: service.spec_version, ..task(service, slot, state, exit_code) }
    }

    /// Shows the states to one waiting command, each after its number of seconds, and returns the verdicts.
    fn verdicts(states: &[(u64, &Service, &[Task])]) -> Vec<Option<String>> {
        let mut judge = Judge::new();
        let verdicts = states.iter().map(|(seconds, service, tasks)| {
            let slots = slots::group_by_slot(service, tasks.to_vec());
            let now = judge.start + Duration::from_secs(*seconds);
            judge.verdict(service, &slots, false, now).map(|verdict| match verdict {
                Verdict::Converged(text) | Verdict::NotConverged(text, _) => text,
            })
        });
        verdicts.collect()
    }

    #[test]
    fn tasks_that_the_managers_have_monitored_are_not_watched_again() {
        let new = updated(&service(RestartCondition::Any, Mode::Replicated { replicas: 1 }));
        let [updating, completed] =
            [UpdateState::Updating, UpdateState::Completed].map(|to| with_status(&new, to, ""));
        let tasks = [task_of(&new, 1, TaskState::Running, 0)];
        let seen = verdicts(&[
            (0, &updating, &[]),
            (1, &updating, &tasks),
            (7, &updating, &tasks),
            (7, &completed, &tasks),
        ]);
        assert_eq!(seen, [None, None, None, Some("verify: service job converged".to_owned())]);
        assert_eq!(verdicts(&[(0, &updating, &tasks), (1, &completed, &tasks)]), [None, None]);
    }

    #[test]
    fn a_failure_in_an_update_waits_for_the_managers_and_a_pause_names_the_way_out() {
        let new = updated(&service(RestartCondition::None, Mode::Replicated { replicas: 1 }));
        let updating = with_status(&new, UpdateState::Updating, "");
        let paused = with_status(&new, UpdateState::Paused, "paused by task t1");
        let tasks = [task_of(&new, 1, TaskState::Failed, 3)];
        let seen = verdicts(&[(0, &updating, &tasks), (30, &updating, &tasks), (31, &paused, &tasks)]);
        let way_out = r#""swarmctl service rollback job" goes back, "swarmctl service update job" continues"#;
        assert_eq!(seen, [None, None, Some(format!("paused by task t1; {way_out}"))]);
        assert!(verdicts(&[(0, &updating, &tasks), (60, &updating, &tasks)])[1].is_some());
    }

    #[test]
    fn a_tolerated_failure_does_not_end_the_waiting_while_a_rollback_may_come() {
        let old = service(RestartCondition::None, Mode::Replicated { replicas: 2 });
        let mut new = with_status(&updated(&old), UpdateState::Updating, "");
        let config = &mut Arc::make_mut(&mut new.spec).update;
        (config.failure_action, config.max_failure_ratio) = (FailureAction::Rollback, 0.5);
        let [before, after] = [&old, &new].map(|second| {
            [task_of(&new, 1, TaskState::Failed, 3), task_of(second, 2, TaskState::Running, 0)]
        });
        let seen = verdicts(&[(0, &new, &before), (30, &new, &before), (31, &new, &after)]);
        assert_eq!(Vec::from_iter(seen.iter().map(Option::is_some)), [false, false, true]);
    }
}
