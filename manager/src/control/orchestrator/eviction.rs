//! Decides when the running tasks of a replicated service leave a node that is drained or no longer meets their
//! constraints: in turns, with the parallelism, delay and order of the service's updates.
//!
//! Nothing is remembered. A slot *holds a turn* until its new task has run for the delay. It gives the turn up if no node
//! has room for that task, or if the task does not run within [`MOVE_TIMEOUT`]: the node must become empty all the same.
//! The tasks of a node that is down or shuts down cannot wait, and are left to `plan`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use proto::model::{Service, Task, TaskState, UpdateOrder};
use raft_store::Tables;

use super::Action;
use super::service_plan::ServicePlan;
use crate::rules::tasks::restart::ended_by_itself;
use crate::rules::tasks::slot::{Goal, SlotId, SlotTasks, is_alive, is_viable, may_still_run, node_to_leave};

/// The time in which a new task gets its image and starts, with a few attempts.
const MOVE_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Returns the slots whose task keeps running for now. The others are planned as usual, which replaces such a task.
pub(super) fn plan<'a>(
    view: &Tables,
    service: &Service,
    slots: &'a BTreeMap<SlotId, SlotTasks<'_>>,
    goals: &BTreeMap<SlotId, Goal>,
    now: SystemTime,
    plan: &mut ServicePlan,
) -> BTreeSet<&'a SlotId> {
    let tasks = slots.values().flat_map(SlotTasks::live);
    let nodes = tasks.filter_map(|task| node_to_leave(view, service, task));
    let Some(began) = nodes.map(|node| node.meta.updated_at).min() else { return BTreeSet::new() };
    let turns = Turns { view, service, began };
    let (mut staying, mut waiting, mut held) = (BTreeSet::new(), Vec::new(), 0);
    for (id, slot) in slots.iter().filter(|(id, _)| goals.get(id) == Some(&Goal::Run)) {
        let until = match turns.state(slot) {
            State::Waiting(task) => {
                waiting.push((id, task));
                continue;
            }
            State::StartingFirst(until) if until > now => {
                staying.insert(id);
                until
            }
            State::Moving(until) if until > now => until,
            State::StartingFirst(_) | State::Replaced => now + MOVE_TIMEOUT,
            State::Moving(_) | State::AtRest => continue,
        };
        held += 1;
        plan.wake_up_at(until);
    }
    let parallelism = usize::try_from(service.spec.update.parallelism).ok().filter(|count| *count > 0);
    let free = parallelism.unwrap_or(usize::MAX).saturating_sub(held).min(waiting.len());
    if turns.starts_first() {
        plan.actions.extend(waiting[..free].iter().map(|(_, task)| Action::CreateSuccessor {
            service: service.id.clone(),
            spec_version: service.spec_version,
            task: task.id.clone(),
        }));
    } else {
        waiting.drain(..free);
    }
    staying.extend(waiting.into_iter().map(|(id, _)| id));
    staying
}

enum State<'a> {
    /// The slot has only a task that must leave.
    Waiting(&'a Task),
    /// The old task keeps running beside the new one, at most until this time.
    StartingFirst(SystemTime),
    /// This plan replaces the slot's task.
    Replaced,
    /// The slot holds a turn until this time.
    Moving(SystemTime),
    AtRest,
}

struct Turns<'a> {
    view: &'a Tables,
    service: &'a Service,
    /// Nodes do not record since when they are drained. The time of their last change stands for it.
    began: SystemTime,
}

impl Turns<'_> {
    fn state<'t>(&self, slot: &SlotTasks<'t>) -> State<'t> {
        let must_leave = |task: &&Task| node_to_leave(self.view, self.service, task).is_some();
        let (old, others): (Vec<&Task>, Vec<&Task>) = slot.live().partition(must_leave);
        match (&old[..], &others[..]) {
            ([old], []) => State::Waiting(old),
            ([_], [new]) if self.starts_first() && self.is_starting(new) => {
                State::StartingFirst(new.meta.created_at + MOVE_TIMEOUT)
            }
            ([], _) => self.end_of_turn(slot).map_or(State::AtRest, State::Moving),
            _ => State::Replaced,
        }
    }

    fn starts_first(&self) -> bool {
        self.service.spec.update.order == UpdateOrder::StartFirst
    }

    fn is_starting(&self, task: &Task) -> bool {
        let is_refused = task.status.state <= TaskState::Pending && !task.status.err.is_empty();
        task.desired == TaskState::Running && !is_alive(task) && !is_refused && is_viable(self.view, task)
    }

    /// A task that keeps failing holds a turn only if it follows one that has left its node, so that the next ones stay.
    fn end_of_turn(&self, slot: &SlotTasks<'_>) -> Option<SystemTime> {
        let last = slot.not_removed().next_back()?;
        let is_stopping = |task: &&Task| task.desired > TaskState::Running && may_still_run(self.view, task);
        if let Some(old) = slot.not_removed().find(is_stopping) {
            return Some(old.meta.updated_at + MOVE_TIMEOUT);
        }
        if let Some(task) = slot.viable(self.view).find(|task| is_alive(task)) {
            let is_new = task.meta.created_at >= self.began;
            return is_new.then(|| task.status.since() + self.service.spec.update.delay);
        }
        if last.status.state == TaskState::Pending && !last.status.err.is_empty() {
            return None;
        }
        if !slot.not_removed().any(ended_by_itself) {
            return Some(last.meta.created_at + MOVE_TIMEOUT);
        }
        let stopped = slot.not_removed().rfind(|task| task.status.state == TaskState::Shutdown)?;
        Some(stopped.status.since() + MOVE_TIMEOUT)
    }
}
