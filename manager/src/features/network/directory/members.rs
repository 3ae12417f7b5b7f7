//! Finds the networks that a node needs, and the nodes that are members of a network.

use std::collections::BTreeSet;

use proto::model::{NetworkId, NodeId};
use raft_store::Tables;

/// The networks to which the node, its containers or its placed tasks are attached.
pub fn networks(tables: &Tables, node: &NodeId) -> BTreeSet<NetworkId> {
    let own = tables.node(node).into_iter().flat_map(|node| node.all_attachments());
    own.map(|attachment| &attachment.network)
        .chain(tables.tasks().placed().networks_of(node))
        .cloned()
        .collect()
}

/// The nodes that are attached to the network or have a container or a placed task on it.
pub fn members(tables: &Tables, network: &NetworkId) -> BTreeSet<NodeId> {
    tables.network_usage().nodes_on(network).cloned().collect()
}
