//! Waits until a service that was created or changed has converged, or until its update has paused, was rolled back or
//! was replaced.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use anyhow::Result;
use proto::model::{FailureAction, Node, NodeId, NodeState, Service, Task, TaskState, UpdateState};

use super::change::{Change, Fate};
use super::convergence::{Convergence, Count, STABLE_TIME, is_updating, running_task, update_state};
use super::slots::{self, Slots};
use super::{Awaited, Display, Failure, Outcome};
use crate::client::Client;
use crate::client::resolve::Named as _;

/// Time that the managers have to pause or roll back an update after a failure that they may tolerate.
const REACTION_TIME: Duration = Duration::from_secs(2);
/// The same after a failure that must end the update. It passes only while the managers have no leader.
const DECISION_TIME: Duration = Duration::from_secs(60);

pub struct Update<'a> {
    change: &'a Change,
    start: Instant,
    stable_since: Option<Instant>,
    failing_since: Option<Instant>,
    /// Set once the update is being rolled back. The status loses this reason if the rollback pauses.
    rollback: Option<Failure>,
}

/// The end of the waiting, without the output of the task to which it points.
#[derive(Debug, PartialEq)]
enum Verdict<'a> {
    Converged(String),
    NotConverged(String, Option<&'a Task>),
}

impl Awaited for Update<'_> {
    async fn check(
        &mut self,
        client: &Client,
        service: &Service,
        display: &mut Display,
    ) -> Result<Option<Outcome>> {
        let (name, fate) = (service.name(), self.change.fate(service));
        if fate != Fate::RolledBack
            && let Some(rollback) = self.rollback.take()
        {
            return Ok(Some(Err(rollback)));
        }
        if fate == Fate::Replaced {
            let reason = format!(
                "the update of service {name} was replaced by another one before it had converged; see \"swarmctl \
                 service ps {name}\""
            );
            return Ok(Some(Err(Failure::new(reason))));
        }
        let slots = slots::group_by_slot(service, slots::tasks_of(client, service).await?);
        let Count { done, total } = Count::of(service, &slots);
        let title = if fate == Fate::RolledBack { "rollback" } else { "overall" };
        // The old tasks run for a moment before the managers begin the update.
        let is_watched = fate == Fate::RolledBack || std::io::stderr().is_terminal();
        if done != total || is_updating(service) || (display.has_summary() && is_watched) {
            display.summarize(title, done, total)?;
        }
        display.show_slots(&slots, total);
        if fate == Fate::RolledBack && self.rollback.is_none() {
            // The lines are read now, since the rollback may push the task out of the history.
            let cause = status_message(service);
            let failure = Failure::new(format!("service {name} has not converged: {cause}"));
            self.rollback = Some(failure.with_output(client, slots::named_in(&slots, cause)).await);
            (self.start, self.failing_since) = (Instant::now(), None);
        }
        let stopping = has_stopping_tasks(client, &slots).await?;
        let Some(verdict) = self.verdict(service, &slots, stopping, Instant::now()) else { return Ok(None) };
        Ok(Some(match (verdict, self.rollback.take()) {
            (Verdict::Converged(message), None) => Ok(message),
            (Verdict::Converged(_), Some(rollback)) => Err(rollback),
            (Verdict::NotConverged(reason, task), None) => {
                let failure = Failure::new(format!("service {name} has not converged: {reason}"));
                Err(failure.with_output(client, task).await)
            }
            (Verdict::NotConverged(reason, _), Some(mut rollback)) => {
                rollback.reason += &format!("; the rollback has not converged either: {reason}");
                Err(rollback)
            }
        }))
    }
}

impl<'a> Update<'a> {
    pub fn new(change: &'a Change) -> Self {
        Self { change, start: Instant::now(), stable_since: None, failing_since: None, rollback: None }
    }

    fn verdict<'t>(
        &mut self,
        service: &Service,
        slots: &'t Slots,
        stopping: bool,
        now: Instant,
    ) -> Option<Verdict<'t>> {
        let name = service.name();
        if let Some(way_out) = way_out_of_pause(service) {
            let message = status_message(service);
            return Some(Verdict::NotConverged(
                format!("{message}; {way_out}"),
                slots::named_in(slots, message),
            ));
        }
        let converged = || Verdict::Converged(format!("verify: service {name} converged"));
        if self.rollback.is_some() && update_state(service) == UpdateState::RollbackCompleted {
            return Some(converged());
        }
        let (stable_since, failing_since) = (self.stable_since.take(), self.failing_since.take());
        match Convergence::of(service, slots, stopping, now - self.start) {
            Convergence::Progressing => None,
            Convergence::Ended(message) => Some(Verdict::Converged(message)),
            Convergence::Failed(reason, task) => {
                let failing = now - *self.failing_since.insert(failing_since.unwrap_or(now));
                let patience = if ends_update(service, task) { DECISION_TIME } else { REACTION_TIME };
                let is_open =
                    (is_updating(service) && failing < patience) || may_roll_back(service, slots, task);
                let reason = format!("{reason}; see \"swarmctl service ps {name}\"");
                (!is_open).then_some(Verdict::NotConverged(reason, Some(task)))
            }
            // The time in which the managers monitor the tasks counts as stable time too.
            running @ (Convergence::Settling | Convergence::Converged) => {
                let stable = now - *self.stable_since.insert(stable_since.unwrap_or(now));
                (running == Convergence::Converged && stable >= STABLE_TIME).then(converged)
            }
        }
    }
}

fn status_message(service: &Service) -> &str {
    service.update_status.as_ref().map_or("", |status| &status.message)
}

fn way_out_of_pause(service: &Service) -> Option<String> {
    let name = service.name();
    let goes_on = format!("\"swarmctl service update {name}\" continues");
    match update_state(service) {
        UpdateState::Paused => Some(format!("\"swarmctl service rollback {name}\" goes back, {goes_on}")),
        UpdateState::RollbackPaused => Some(goes_on),
        _ => None,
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
    use super::*;

    fn task_of(service: &Service, slot: u64, state: TaskState, exit_code: i32) -> Task {
        Task { spec_version: service.spec_version, ..task(service, slot, state, exit_code) }
    }

    /// Shows the states to one waiting command, each after its number of seconds, and returns the verdicts.
    fn verdicts(states: &[(u64, &Service, &[Task])]) -> Vec<Option<String>> {
        let change = Change::new(None, states[0].1.clone());
        let mut update = Update::new(&change);
        let verdicts = states.iter().map(|(seconds, service, tasks)| {
            let slots = slots::group_by_slot(service, tasks.to_vec());
            let now = update.start + Duration::from_secs(*seconds);
            update.verdict(service, &slots, false, now).map(|verdict| match verdict {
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
