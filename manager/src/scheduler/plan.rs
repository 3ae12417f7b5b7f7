//! Plans which waiting task goes to which node.

use std::collections::{BTreeMap, HashSet};
use std::time::SystemTime;

use proto::model::{NodeId, ServiceId, Task, TaskId};
use raft_store::Tables;

use super::filter::{self, Requirements};
use super::is_waiting;
use super::node_set::NodeSet;
use super::rank::Ranking;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Assign {
        task: TaskId,
        node: NodeId,
        /// The published ports in host mode that the task has left open.
        ports: Vec<u16>,
    },
    /// The task still waits, for another reason than its status says.
    SetReason { task: TaskId, reason: String },
}

/// Places all waiting tasks. Takes O(tasks + groups × nodes + waiting tasks × log nodes) steps.
pub fn plan(view: &Tables, now: SystemTime) -> Vec<Action> {
    let waiting: Vec<&Task> = view.tasks().map(|task| &**task).filter(|task| is_waiting(task)).collect();
    if waiting.is_empty() {
        return Vec::new();
    }
    let services: HashSet<&ServiceId> = waiting.iter().map(|task| &task.service).collect();
    let mut nodes = NodeSet::new(view, &services, now);
    let mut actions = Vec::new();
    for group in group_by_requirements(waiting) {
        let requirements = Requirements::of(group[0], view);
        if group[0].node.is_some() {
            place_on_own_nodes(&group, &requirements, &mut nodes, &mut actions);
        } else {
            place_on_best_nodes(&group, &requirements, &mut nodes, &mut actions);
        }
    }
    actions
}

/// Groups tasks with the same requirements. Groups whose tasks already have a node come first, then the one that has
/// waited longest.
fn group_by_requirements(waiting: Vec<&Task>) -> Vec<Vec<&Task>> {
    let mut groups: BTreeMap<(bool, &ServiceId, u64), Vec<&Task>> = BTreeMap::new();
    for task in waiting {
        groups.entry((task.node.is_none(), &task.service, task.spec_version)).or_default().push(task);
    }
    let mut groups: Vec<Vec<&Task>> = groups.into_values().collect();
    for group in &mut groups {
        group.sort_by_key(|task| (task.slot, &task.id));
    }
    let waits_since = |group: &Vec<&Task>| group.iter().map(|task| task.meta.created_at).min();
    groups.sort_by_key(|group| (group[0].node.is_none(), waits_since(group)));
    groups
}

/// Assigns tasks of global services, which were created for a node.
fn place_on_own_nodes<'a>(
    group: &[&'a Task],
    requirements: &Requirements<'_>,
    nodes: &mut NodeSet<'a>,
    actions: &mut Vec<Action>,
) {
    for task in group {
        let Some(node) = &task.node else { continue };
        // If the node was removed, the orchestrator removes the task.
        let Some(index) = nodes.index_of(node) else { continue };
        if filter::fits(requirements, nodes, index) {
            nodes.place(index, task);
            actions.push(assign(task, index, nodes));
        } else {
            set_reason(task, &filter::explain(requirements, nodes, std::iter::once(index)), actions);
        }
    }
}

fn place_on_best_nodes<'a>(
    group: &[&'a Task],
    requirements: &Requirements<'_>,
    nodes: &mut NodeSet<'a>,
    actions: &mut Vec<Action>,
) {
    let (mut sound, mut avoided) = (Ranking::new(requirements, nodes, |info| !info.is_avoided), None);
    for (placed, task) in group.iter().enumerate() {
        let index = sound.place(requirements, nodes, task).or_else(|| {
            let avoided =
                avoided.get_or_insert_with(|| Ranking::new(requirements, nodes, |info| info.is_avoided));
            avoided.place(requirements, nodes, task)
        });
        let Some(index) = index else {
            let reason = filter::explain(requirements, nodes, 0..nodes.len());
            group[placed..].iter().for_each(|task| set_reason(task, &reason, actions));
            return;
        };
        actions.push(assign(task, index, nodes));
    }
}

fn assign<'a>(task: &'a Task, index: usize, nodes: &mut NodeSet<'a>) -> Action {
    Action::Assign {
        task: task.id.clone(),
        node: nodes.info(index).node.id.clone(),
        ports: nodes.take_ports(index, task),
    }
}

fn set_reason(task: &Task, reason: &str, actions: &mut Vec<Action>) {
    if task.status.err != reason {
        actions.push(Action::SetReason { task: task.id.clone(), reason: reason.into() });
    }
}
