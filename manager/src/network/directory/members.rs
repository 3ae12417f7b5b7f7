//! Finds the networks that a node needs, and the nodes that are members of a network.

use std::collections::BTreeSet;

use proto::model::{NetworkId, NodeId};
use raft_store::Tables;

/// The networks to which the node, its containers or its placed tasks are attached.
pub fn networks(tables: &Tables, node: &NodeId) -> BTreeSet<NetworkId> {
    let own = tables.node(node).into_iter().flat_map(|node| node.all_attachments());
    own.map(|attachment| &attachment.network).chain(tables.networks_by_node(node)).cloned().collect()
}

/// The nodes that are attached to the network or have a container or a placed task on it.
pub fn members(tables: &Tables, network: &NetworkId) -> BTreeSet<NodeId> {
    tables.nodes_by_network(network).cloned().collect()
}
