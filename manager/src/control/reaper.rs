//! Removes tasks that have ended.
//!
//! A task is removed when its desired state is Remove and it has ended; when it was stopped before it had a node; and
//! when it has ended and its slot has more ended tasks than the history limit, the oldest first. The last task of a
//! slot stays, since it shows that the slot has ended for good, and so do those that show which nodes lack a path. A
//! task whose node was removed, or has been down for a day, becomes orphaned: its last state will never be reported,
//! and its addresses must become free some day. The exception is a task whose replacement needs proof of its end.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto::model::{NodeId, NodeState, ServiceId, Slot, Task, TaskId, TaskState};
use raft_store::{Change, Object, Tables, Transaction};

use crate::infra::reconcile::{Plan, Reconciler, WorkItems};
use crate::rules::placement::missing_paths;
use crate::rules::tasks::at_most_one::needs_proof_of_end;
use crate::rules::tasks::job::has_completed;
use crate::rules::tasks::restart::history_needed;

/// The time after which the tasks of a node that is down are given up: long enough for a repair.
const ORPHANED_AFTER: Duration = Duration::from_secs(24 * 3600);

pub struct Reaper;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    Service(ServiceId),
    /// One slot of a service. The node identifies the slot if the service is global.
    Slot(ServiceId, Slot, Option<NodeId>),
    Node(NodeId),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Remove(TaskId),
    Orphan(TaskId),
}

impl Reconciler for Reaper {
    const NAME: &'static str = "reaper";
    type Item = Item;
    type Action = Action;

    fn affected(&self, change: &Change, _: &Tables) -> Vec<Item> {
        let is_removed = change.after.is_none();
        match change.object() {
            // The rejection makes an earlier one needless, which may be in another slot.
            Object::Task(task) if !is_removed && task.status.is_missing_path() => {
                vec![Item::Service(task.service.clone())]
            }
            Object::Task(task) if !is_removed && is_over(task) => {
                let (slot, node) = slot_of(task);
                vec![Item::Slot(task.service.clone(), slot, node.cloned())]
            }
            Object::Node(node) if is_removed || node.status.state == NodeState::Down => {
                vec![Item::Node(node.id.clone())]
            }
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, items: &WorkItems<Item>, now: SystemTime) -> Plan<Item, Action> {
        let items = match items {
            WorkItems::Only(items) => items.clone(),
            WorkItems::All => all_items(view),
        };
        let mut plan = Plan::default();
        for item in items {
            match &item {
                Item::Service(id) => {
                    plan.actions.extend(removals(view, id, view.tasks().by_service(id), now));
                }
                Item::Slot(id, slot, None) => {
                    plan.actions.extend(removals(view, id, view.tasks().by_slot(id, *slot), now));
                }
                Item::Slot(id, slot, Some(node)) => {
                    let tasks =
                        view.tasks().by_node(node).filter(|task| task.service == *id && task.slot == *slot);
                    plan.actions.extend(removals(view, id, tasks, now));
                }
                Item::Node(id) => match orphaned_at(view, id) {
                    Some(at) if at > now => plan.wake_ups.push((at, item)),
                    Some(_) => {
                        let unfinished =
                            view.tasks().by_node(id).filter(|task| !task.status.state.is_terminal());
                        let lost = unfinished.filter(|task| !needs_proof_of_end(view, task));
                        plan.actions.extend(lost.map(|task| Action::Orphan(task.id.clone())));
                    }
                    None => {}
                },
            }
        }
        plan
    }

    fn apply(&self, action: &Action, now: SystemTime, tx: &mut Transaction) {
        match action {
            Action::Remove(id) => {
                if tx.task(id).is_some_and(|task| is_over(task)) {
                    tx.remove(id);
                }
            }
            Action::Orphan(id) => {
                let is_unfinished = |task: &&Arc<Task>| !task.status.state.is_terminal();
                let Some(mut task) = tx.task(id).filter(is_unfinished).map(|task| Task::clone(task)) else {
                    return;
                };
                let node = task.node.as_ref().and_then(|id| tx.node(id));
                if node.is_some_and(|node| node.status.state != NodeState::Down) {
                    return;
                }
                task.status.state = TaskState::Orphaned;
                task.status.message = "the node was removed or has been down for a day".into();
                task.status.timestamp = now;
                tx.update(task);
            }
        }
    }
}

fn all_items(view: &Tables) -> BTreeSet<Item> {
    let has_history = |service: &&ServiceId| view.tasks().by_service(service).any(|task| is_over(task));
    let services = view.tasks().service_ids().filter(has_history).cloned().map(Item::Service);
    services.chain(view.tasks().node_ids().cloned().map(Item::Node)).collect()
}

/// The time from which on the node's tasks are orphaned. None while the node is up.
fn orphaned_at(view: &Tables, id: &NodeId) -> Option<SystemTime> {
    match view.node(id) {
        None => Some(SystemTime::UNIX_EPOCH),
        Some(node) if node.status.state == NodeState::Down => Some(node.meta.updated_at + ORPHANED_AFTER),
        Some(_) => None,
    }
}

/// Returns whether the task does not run and never will: it has ended, or was stopped before it had a node.
fn is_over(task: &Task) -> bool {
    task.status.state.is_terminal()
        || (task.desired > TaskState::Running && task.status.state < TaskState::Assigned)
}

fn slot_of(task: &Task) -> (Slot, Option<&NodeId>) {
    (task.slot, task.node.as_ref().filter(|_| task.slot == Slot(0)))
}

/// `tasks` must contain all tasks of each slot that is planned.
fn removals<'a>(
    view: &Tables,
    service: &ServiceId,
    tasks: impl Iterator<Item = &'a Arc<Task>>,
    now: SystemTime,
) -> Vec<Action> {
    let limit = view.cluster().map_or(0, |cluster| cluster.spec.orchestration.task_history_retention_limit);
    let mut slots: BTreeMap<(Slot, Option<&NodeId>), Vec<&Task>> = BTreeMap::new();
    for task in tasks {
        slots.entry(slot_of(task)).or_default().push(task);
    }
    let of_service = || view.tasks().by_service(service).map(|task| &**task);
    let rejections = LazyCell::new(|| missing_paths::needed_rejections(of_service(), now));
    let is_needed = |task: &Task| task.status.is_missing_path() && rejections.contains(&task.id);
    let removed = slots.into_values().flat_map(|tasks| removed_of_slot(tasks, limit));
    let removed = removed.filter(|task| task.desired == TaskState::Remove || !is_needed(task));
    removed.map(|task| Action::Remove(task.id.clone())).collect()
}

fn removed_of_slot(mut tasks: Vec<&Task>, history_limit: u64) -> Vec<&Task> {
    tasks.sort_by_key(|&task| {
        Reverse((task.job_iteration, has_completed(task), task.meta.created_at, &task.id))
    });
    let last = tasks.iter().find(|task| task.desired < TaskState::Remove).map(|task| task.id.clone());
    let is_attempt = |task: &Task| task.status.state.is_terminal() && !task.status.is_missing_path();
    let last_attempt = tasks.iter().find(|task| is_attempt(task));
    let needed = last_attempt.map_or(0, |ended| history_needed(ended, &tasks[0].spec.restart));
    let (mut ended, mut attempts) = (0, 0);
    let mut is_removed = |task: &&Task| {
        if task.desired == TaskState::Remove || !task.status.state.is_terminal() {
            return is_over(task);
        }
        ended += 1;
        attempts += u64::from(is_attempt(task));
        let is_needed = (is_attempt(task) && attempts <= needed) || Some(&task.id) == last.as_ref();
        // A task that has just ended is still desired to run: the orchestrator has not decided about it yet.
        ended > history_limit && task.desired > TaskState::Running && !is_needed
    };
    tasks.into_iter().filter(|task| is_removed(task)).collect()
}
