//! Plans the moves of a rebalance: which running tasks go to which other nodes.
//!
//! A task moves only to a node that passes the scheduler's filters while the task still runs on its old one. `spread`
//! decides which moves make the service more even.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::SystemTime;

use proto::model::{Node, NodeId, Service, Slot, Task, TaskState};
use raft_store::Tables;

use super::filter::{self, Requirements};
use super::is_eligible;
use super::missing_paths::MissingPaths;
use super::node_set::NodeSet;
use super::one_node;
use super::rank::TOO_MANY_FAILURES;
use super::spread::{Share, Spread};
use crate::rules::availability::accepts_tasks;
use crate::rules::volumes::affinity;

#[derive(Clone, Copy, Debug)]
pub struct Move<'a> {
    pub task: &'a Task,
    pub to: &'a NodeId,
}

/// Returns the first `limit` moves of a rebalance that has begun at `started_at`. Tasks that were created since then
/// stay, so no slot moves twice.
pub fn plan<'a>(
    view: &'a Tables,
    service: &Service,
    started_at: SystemTime,
    now: SystemTime,
    limit: usize,
) -> Vec<Move<'a>> {
    let spec = &service.spec.task;
    let is_on_one_node = service.member_of().is_some_and(|stack| one_node::spec_of(view, stack).is_some());
    if affinity::has_placed_volumes(view, service) || spec.namespace_owner().is_some() || is_on_one_node {
        return Vec::new();
    }
    // This first look reads only the service's own tasks, and mostly finds it even.
    let mut spread = Spread::new(&spec.placement.preferences, shares(view, service, started_at));
    let Some((first, _)) =
        spread.next_move(|node| accepts_tasks(view, node) && is_eligible(view, spec, node))
    else {
        return Vec::new();
    };
    // A new task does not have the ports that were chosen for the old one.
    let new = Task { endpoint: Some(service.endpoint.clone()), ..first.clone() };
    let mut requirements = Requirements::of(&new, view, now);
    requirements.missing_paths = MissingPaths::of_all_slots(view, &new, now);
    let mut nodes = NodeSet::new(view, &HashSet::from([&service.id]), now);
    let mut shares = shares(view, service, started_at);
    shares.sort_by_key(|share| nodes.index_of(&share.node.id).map(|index| nodes.info(index).live_tasks));
    let mut spread = Spread::new(&spec.placement.preferences, shares);
    let mut moves = Vec::new();
    while moves.len() < limit
        && let Some((task, to)) = spread.next_move(|node| may_take(&requirements, &nodes, node, started_at))
        && let Some(index) = nodes.index_of(&to.id)
    {
        nodes.place(index, &new);
        nodes.take_ports(index, &new);
        nodes.take_generic_resources(index, &new);
        moves.push(Move { task, to: &to.id });
    }
    moves
}

/// The nodes that the scheduler takes only for want of others get no task that runs well where it is.
fn may_take(
    requirements: &Requirements<'_>,
    nodes: &NodeSet<'_>,
    node: &Node,
    started_at: SystemTime,
) -> bool {
    nodes.index_of(&node.id).is_some_and(|index| {
        filter::fits(requirements, nodes, index)
            && !nodes.info(index).is_avoided
            && nodes.info(index).conditions.is_empty()
            && nodes.tasks_of(requirements.service, index).recent_failures < TOO_MANY_FAILURES
            && requirements.missing_paths.retry_at(&node.id).is_none_or(|at| at <= started_at)
    })
}

/// A slot counts once, on the node of its newest task: while it moves, it has two.
fn shares<'a>(view: &'a Tables, service: &Service, started_at: SystemTime) -> Vec<Share<'a>> {
    let mut newest: BTreeMap<Slot, &Task> = BTreeMap::new();
    let is_live = |task: &&Task| task.desired <= TaskState::Running && !task.status.state.is_terminal();
    for task in view.tasks().by_service(&service.id).map(|task| &**task).filter(is_live) {
        if newest.get(&task.slot).is_none_or(|other| other.meta.created_at < task.meta.created_at) {
            newest.insert(task.slot, task);
        }
    }
    let mut by_node: HashMap<Option<&NodeId>, Vec<&Task>> = HashMap::new();
    newest.into_values().for_each(|task| by_node.entry(task.node.as_ref()).or_default().push(task));
    let share = |node: &'a Node| {
        let mut movable = by_node.remove(&Some(&node.id)).unwrap_or_default();
        let tasks = movable.len() as u64;
        // A paused node keeps its tasks, and a silent one could not stop them.
        movable.retain(|task| {
            accepts_tasks(view, node)
                && task.status.state == TaskState::Running
                && task.meta.created_at < started_at
        });
        Share { node, tasks, movable }
    };
    view.nodes().iter().map(|node| &**node).map(share).collect()
}
