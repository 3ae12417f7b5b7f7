//! Gives each node neighbouring slots, when a plan places very many interchangeable tasks.
//!
//! The ranking takes the nodes in turn, which scatters the tasks of a node over the store's trees. Each commit then touches as
//! many nodes as tasks, and each report as many leaves.
//!
//! Invariant: each node gets as many tasks, and the same ports and generic resources, as the ranking has given it.

use std::collections::BTreeMap;

use proto::model::{NodeId, TaskId};

use super::Action;

/// Up to this many tasks fit into one commit, and keep the ranking's order.
const SMALL_GROUP_TASKS: usize = 1000;
/// An update follows the order of the slots, so longer runs would leave too much of a batch to one node.
const RUN_SLOTS: usize = 8;

/// `actions` must be in slot order, and their tasks must have the same requirements and no volume affinity.
pub fn arrange(actions: &mut [Action]) {
    if actions.len() <= SMALL_GROUP_TASKS {
        return;
    }
    let tasks = Vec::from_iter(assigned_tasks(actions).map(|task| task.clone()));
    let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
    actions.sort_by_cached_key(|action| {
        let Action::Assign { node, .. } = action else { return None };
        let count = counts.entry(node.clone()).or_default();
        *count += 1;
        Some((count.div_ceil(RUN_SLOTS), node.clone()))
    });
    for (assigned, task) in assigned_tasks(actions).zip(tasks) {
        *assigned = task;
    }
}

fn assigned_tasks(actions: &mut [Action]) -> impl Iterator<Item = &mut TaskId> {
    actions.iter_mut().filter_map(|action| match action {
        Action::Assign { task, .. } => Some(task),
        Action::SetReason { .. } | Action::Release { .. } => None,
    })
}
