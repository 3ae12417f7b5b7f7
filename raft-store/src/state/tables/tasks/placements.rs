//! Which networks have tasks on which nodes. A task counts from its assignment until it has ended.

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdSet;
use proto::model::{NetworkId, NodeId, Task, TaskId};

use crate::state::tables::index::Index;

#[derive(Clone, Default, PartialEq)]
pub struct Placements {
    by_network: Index<NetworkId, (NodeId, TaskId)>,
    by_node: Index<NodeId, (NetworkId, TaskId)>,
}

impl Placements {
    /// Nodes that have a task on the network which was assigned and has not ended.
    pub fn nodes_on<'a>(&'a self, network: &NetworkId) -> impl Iterator<Item = &'a NodeId> + use<'a> {
        // No id sorts after a tilde.
        let after = |node: &NodeId| Bound::Excluded((node.clone(), TaskId::from("~")));
        let placed = self.by_network.get(network);
        let first = placed.and_then(|placed| placed.get_min()).map(|(node, _)| node);
        std::iter::successors(first, move |node| {
            placed?.range((after(node), Bound::Unbounded)).next().map(|(node, _)| node)
        })
    }

    /// Tasks of the node on the network which were assigned and have not ended.
    pub fn ids_on<'a>(
        &'a self,
        network: &NetworkId,
        node: &'a NodeId,
    ) -> impl Iterator<Item = &'a TaskId> + use<'a> {
        let placed = self.by_network.get(network).into_iter();
        let placed = placed.flat_map(move |placed| placed.range((node.clone(), TaskId::from(""))..));
        placed.take_while(move |(of, _)| of == node).map(|(_, task)| task)
    }

    /// The number of tasks on the network which were assigned and have not ended.
    pub fn count_on(&self, network: &NetworkId) -> usize {
        self.by_network.get(network).map_or(0, OrdSet::len)
    }

    /// The networks of the node's placed tasks, once for each task.
    pub fn networks_of<'a>(&'a self, node: &NodeId) -> impl Iterator<Item = &'a NetworkId> + use<'a> {
        self.by_node.values(node).map(|(network, _)| network)
    }

    pub(super) fn replace(&mut self, before: Option<&Arc<Task>>, after: Option<&Arc<Task>>) {
        self.by_network.replace(before, after, |task| {
            task.placements().map(|(network, node)| (network.clone(), (node.clone(), task.id.clone())))
        });
        self.by_node.replace(before, after, |task| {
            task.placements().map(|(network, node)| (node.clone(), (network.clone(), task.id.clone())))
        });
    }
}
