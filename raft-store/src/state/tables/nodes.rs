//! Nodes, with their roles, their routes, and the networks that they and their containers are attached to.

use std::ops::Deref;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use ipnet::IpNet;
use proto::model::{Availability, ContainerAttachment, ContainerId, NetworkId, Node, NodeId};

use super::index::Index;
use super::table::Table;

#[derive(Clone, Default)]
#[cfg_attr(test, derive(PartialEq))]
pub struct Nodes {
    table: Table<Node>,
    managers: OrdSet<NodeId>,
    shutting_down: OrdSet<NodeId>,
    by_route: Index<IpNet, NodeId>,
    by_network: Index<NetworkId, NodeId>,
    containers: OrdMap<(NetworkId, ContainerId), (NodeId, Arc<ContainerAttachment>)>,
}

impl Deref for Nodes {
    type Target = Table<Node>;

    fn deref(&self) -> &Self::Target {
        &self.table
    }
}

impl Nodes {
    /// The nodes that are members of the Raft group.
    pub fn managers(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.managers.iter().filter_map(|id| self.get(id))
    }

    /// The same as [`Node::availability`], without reading the node's labels. For callers that ask once for each task.
    pub fn availability(&self, node: &Node) -> Availability {
        if self.shutting_down.contains(&node.id) { Availability::Drain } else { node.spec.availability }
    }

    /// The destinations of all nodes' own routes.
    pub fn route_destinations(&self) -> impl Iterator<Item = &IpNet> {
        self.by_route.keys()
    }

    /// Nodes that are attached to the network, themselves or with a container.
    pub fn attached_to<'a>(&'a self, network: &NetworkId) -> impl Iterator<Item = &'a Arc<Node>> + use<'a> {
        self.by_network.values(network).filter_map(|id| self.get(id))
    }

    /// The container of a user on the network, with its node.
    pub fn container(
        &self,
        network: &NetworkId,
        id: &ContainerId,
    ) -> Option<(&Arc<Node>, &ContainerAttachment)> {
        let (node, container) = self.containers.get(&(network.clone(), id.clone()))?;
        Some((self.get(node)?, container))
    }

    /// The containers of users on the network, each with its node.
    pub fn containers_by_network<'a>(
        &'a self,
        network: &'a NetworkId,
    ) -> impl Iterator<Item = (&'a Arc<Node>, &'a ContainerAttachment)> {
        let containers = self.containers.range((network.clone(), ContainerId::from(""))..);
        let containers = containers.take_while(move |((of, _), _)| of == network);
        containers.filter_map(|(_, (node, container))| Some((self.get(node)?, &**container)))
    }

    pub(super) fn ids_attached_to(&self, network: &NetworkId) -> Option<&OrdSet<NodeId>> {
        self.by_network.get(network)
    }

    pub(super) fn insert(&mut self, node: Arc<Node>) {
        self.add_to_indexes(&node);
        self.table.insert(node);
    }

    pub(super) fn remove(&mut self, id: &NodeId) -> Option<Arc<Node>> {
        let node = self.table.remove(id)?;
        self.remove_from_indexes(&node);
        Some(node)
    }

    fn add_to_indexes(&mut self, node: &Node) {
        if node.manager.is_some() {
            self.managers.insert(node.id.clone());
        }
        if node.is_shutting_down() {
            self.shutting_down.insert(node.id.clone());
        }
        for route in node.routes() {
            self.by_route.insert(&route.trunc(), node.id.clone());
        }
        for network in node.networks() {
            self.by_network.insert(network, node.id.clone());
        }
        for container in &node.containers {
            let key = (container.network().clone(), container.id.clone());
            self.containers.insert(key, (node.id.clone(), container.clone()));
        }
    }

    fn remove_from_indexes(&mut self, node: &Node) {
        self.managers.remove(&node.id);
        self.shutting_down.remove(&node.id);
        for route in node.routes() {
            self.by_route.remove(&route.trunc(), &node.id);
        }
        for network in node.networks() {
            self.by_network.remove(network, &node.id);
        }
        for container in &node.containers {
            self.containers.remove(&(container.network().clone(), container.id.clone()));
        }
    }
}
