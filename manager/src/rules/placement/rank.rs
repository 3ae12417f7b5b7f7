//! Decides which of the nodes that fit is best for a task.
//!
//! Placement preferences come first: at each level the branch with the fewest tasks of the service is taken. Within a
//! branch, nodes on which the service keeps failing come last; then the fewest tasks of the service win, then the
//! fewest tasks of all services. Equals follow in the order of their ids, so that a commit writes neighbours in the store's
//! trees. A hash of the service decides where that order begins: small services do not all land on the node with the lowest
//! id, and the same input always gives the same plan.
//!
//! The scheduler's `plan` chooses the candidates. It tries the nodes of a task's volumes and of its stack first.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use proto::model::{Node, Preference, Task};

use super::constraint::Key;
use super::filter::{self, Requirements};
use super::node_set::{NodeInfo, NodeSet, TaskCount};

/// From this many recent failures on, a node is taken only if no other fits.
pub(super) const TOO_MANY_FAILURES: u64 = 5;

/// The smallest rank is the best. The fields count in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    failures: u64,
    tasks_of_service: u64,
    all_tasks: u64,
    is_before_first_node: bool,
    index: usize,
}

/// The candidates, as a tree: each placement preference is a level, and each value of its label a branch.
pub struct Ranking {
    root: Branch,
}

#[derive(Default)]
struct Branch {
    /// The number of live tasks of the service in this branch.
    tasks: u64,
    children: Children,
}

enum Children {
    Nodes(BinaryHeap<Reverse<Rank>>),
    Branches {
        by_label: BTreeMap<String, Branch>,
        /// The labels of the branches that may still have a node that fits, by number of tasks.
        order: BTreeSet<(u64, String)>,
    },
}

impl Default for Children {
    fn default() -> Self {
        Self::Nodes(BinaryHeap::new())
    }
}

impl Ranking {
    /// Ranks the nodes for which `is_candidate` holds, to place at most so many `tasks`.
    pub fn new(
        requirements: &Requirements<'_>,
        nodes: &NodeSet<'_>,
        tasks: usize,
        is_candidate: impl Fn(&NodeInfo<'_>) -> bool,
    ) -> Self {
        let ranked = nodes.tasks_on_all(requirements.service).enumerate().map(|(index, count)| {
            (index, count, is_candidate(nodes.info(index)).then(|| rank(requirements, nodes, index, count)))
        });
        let mut root = Branch::default();
        if requirements.spec.placement.preferences.is_empty() {
            let fits = |index| filter::fits(requirements, nodes, index);
            root.children = Children::Nodes(best(ranked.filter_map(|(.., rank)| rank), tasks, fits));
            return Self { root };
        }
        for (index, count, rank) in ranked {
            root.add(&requirements.spec.placement.preferences, nodes.info(index).node, count.live, rank);
        }
        root.set_order();
        Self { root }
    }

    /// Places the task on the best node that still fits, and returns the node's index.
    pub fn place<'a>(
        &mut self,
        requirements: &Requirements<'_>,
        nodes: &mut NodeSet<'a>,
        task: &'a Task,
    ) -> Option<usize> {
        let index = self.root.pop(requirements, nodes)?;
        nodes.place(index, task);
        let rank = rank(requirements, nodes, index, nodes.tasks_of(requirements.service, index));
        self.root.put_back(&requirements.spec.placement.preferences, nodes, rank);
        Some(index)
    }
}

impl Branch {
    /// Adds a node. One that is no candidate has no rank, but its tasks still count for the branch.
    fn add(&mut self, preferences: &[Preference], node: &Node, tasks: u64, rank: Option<Rank>) {
        self.tasks += tasks;
        let Some((preference, deeper)) = preferences.split_first() else {
            if let (Children::Nodes(heap), Some(rank)) = (&mut self.children, rank) {
                heap.push(Reverse(rank));
            }
            return;
        };
        if let Children::Nodes(_) = self.children {
            self.children = Children::Branches { by_label: BTreeMap::new(), order: BTreeSet::new() };
        }
        if let Children::Branches { by_label, .. } = &mut self.children {
            by_label.entry(label(preference, node)).or_default().add(deeper, node, tasks, rank);
        }
    }

    fn set_order(&mut self) {
        if let Children::Branches { by_label, order } = &mut self.children {
            for (label, branch) in by_label {
                branch.set_order();
                order.insert((branch.tasks, label.clone()));
            }
        }
    }

    /// Takes the best node out. Nodes that do not fit are dropped: within a plan nodes only get fuller.
    fn pop(&mut self, requirements: &Requirements<'_>, nodes: &NodeSet<'_>) -> Option<usize> {
        match &mut self.children {
            Children::Nodes(heap) => {
                let mut best_first = std::iter::from_fn(|| heap.pop()).map(|Reverse(rank)| rank.index);
                best_first.find(|index| filter::fits(requirements, nodes, *index))
            }
            Children::Branches { by_label, order } => {
                while let Some((_, label)) = order.first() {
                    let branch = by_label.get_mut(label);
                    if let Some(index) = branch.and_then(|branch| branch.pop(requirements, nodes)) {
                        return Some(index);
                    }
                    order.pop_first();
                }
                None
            }
        }
    }

    /// Puts a node back that was given one more task.
    fn put_back(&mut self, preferences: &[Preference], nodes: &NodeSet<'_>, rank: Rank) {
        self.tasks += 1;
        match (&mut self.children, preferences.split_first()) {
            (Children::Branches { by_label, order }, Some((preference, deeper))) => {
                let label = label(preference, nodes.info(rank.index).node);
                if let Some(branch) = by_label.get_mut(&label) {
                    order.remove(&(branch.tasks, label.clone()));
                    branch.put_back(deeper, nodes, rank);
                    order.insert((branch.tasks, label));
                }
            }
            (Children::Nodes(heap), _) => heap.push(Reverse(rank)),
            (Children::Branches { .. }, None) => {}
        }
    }
}

/// Keeps the `count` best nodes that fit. Most of the others cost one comparison.
fn best(
    ranks: impl Iterator<Item = Rank>,
    count: usize,
    fits: impl Fn(usize) -> bool,
) -> BinaryHeap<Reverse<Rank>> {
    let mut kept = BinaryHeap::new();
    for rank in ranks {
        if (kept.len() < count || Some(&rank) < kept.peek()) && fits(rank.index) {
            kept.push(rank);
        }
        if kept.len() > count {
            kept.pop();
        }
    }
    kept.into_iter().map(Reverse).collect()
}

fn rank(requirements: &Requirements<'_>, nodes: &NodeSet<'_>, index: usize, count: TaskCount) -> Rank {
    let info = nodes.info(index);
    let failures = if count.recent_failures >= TOO_MANY_FAILURES { count.recent_failures } else { 0 };
    let failures = if count.has_wrong_platform { u64::MAX } else { failures };
    Rank {
        failures,
        tasks_of_service: count.live,
        all_tasks: info.live_tasks,
        is_before_first_node: index < requirements.first_node,
        index,
    }
}

/// The node's value of what the preference spreads over. Nodes without one have the empty value and form a branch of
/// their own.
pub(super) fn label(preference: &Preference, node: &Node) -> String {
    let Preference::Spread(descriptor) = preference;
    Key::parse(descriptor).and_then(|key| key.value(node)).unwrap_or_default().to_owned()
}
