//! The nodes that are themselves attached to one network, as the directory names them. Pure.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use netdriver::{Peer, PeerKey, Peers};
use proto::model::{Network, NodeId};
use proto::network::{NetworkDifference, NodeEndpoint};

use crate::endpoints::peer_from_wire;
use crate::network_config::SwarmNetwork;

/// The attachment of this node to a network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeAttachment {
    pub network: Arc<SwarmNetwork>,
    pub addresses: Vec<IpAddr>,
}

impl NodeAttachment {
    /// The change that only attaches this node.
    pub fn to_wire(&self) -> NetworkDifference {
        let addresses = self.addresses.iter().map(ToString::to_string).collect();
        NetworkDifference {
            network: self.network.object.as_deref().map(Into::into),
            set_nodes: vec![NodeEndpoint { addresses, ..NodeEndpoint::default() }],
            ..NetworkDifference::default()
        }
    }

    /// Reads what [`to_wire`](Self::to_wire) has written.
    pub fn from_saved(saved: &NetworkDifference) -> Option<Self> {
        let addresses = saved.set_nodes.first()?.addresses.iter().map(|address| address.parse().ok());
        Some(Self { network: network_of(saved).ok()?, addresses: addresses.collect::<Option<_>>()? })
    }
}

#[derive(Debug, Default)]
pub struct AttachedNodes {
    own: Option<NodeAttachment>,
    others: BTreeSet<PeerKey>,
}

impl AttachedNodes {
    pub fn own(&self) -> Option<&NodeAttachment> {
        self.own.as_ref()
    }

    pub fn is_empty(&self) -> bool {
        self.own.is_none() && self.others.is_empty()
    }

    /// Removes all nodes, also from `peers`.
    pub fn clear(&mut self, peers: &mut Peers) {
        self.own = None;
        for key in std::mem::take(&mut self.others) {
            peers.remove(&key);
        }
    }

    /// Applies a change, and keeps the other nodes in `peers`. An entry that cannot be read counts as removed.
    pub fn change(&mut self, difference: &NetworkDifference, own: &NodeId, peers: &mut Peers) {
        let set = difference.set_nodes.iter().map(|node| &node.node_id);
        for node in difference.removed_nodes.iter().chain(set) {
            self.own.take_if(|_| node == own.as_str());
            self.others.remove(&peer_key(node));
            peers.remove(&peer_key(node));
        }
        for node in &difference.set_nodes {
            if let Err(reason) = self.insert(node, difference, own, peers) {
                tracing::warn!(node = node.node_id, reason, "skipped an invalid node of the directory");
            }
        }
    }

    fn insert(
        &mut self,
        node: &NodeEndpoint,
        difference: &NetworkDifference,
        own: &NodeId,
        peers: &mut Peers,
    ) -> Result<(), String> {
        let peer: Peer = peer_from_wire(&node.vtep, &node.sources, &node.mac, &node.addresses)?;
        if node.node_id == own.as_str() {
            self.own = Some(NodeAttachment { network: network_of(difference)?, addresses: peer.addresses });
        } else {
            self.others.insert(peer_key(&node.node_id));
            peers.insert(peer_key(&node.node_id), Arc::new(peer));
        }
        Ok(())
    }
}

fn network_of(difference: &NetworkDifference) -> Result<Arc<SwarmNetwork>, String> {
    let network = Network::try_from(difference.network.clone().ok_or("the network is missing")?);
    network.and_then(SwarmNetwork::from_model).map(Arc::new).map_err(|error| error.to_string())
}

/// The keys of tasks are their ids, which have no colon.
fn peer_key(node: &str) -> PeerKey {
    PeerKey::new(format!("node:{node}"))
}
