//! Admits nodes to the WireGuard underlay, and gives them their tunnel addresses.

use std::collections::BTreeSet;
use std::sync::Arc;

use ethernet::wireguard::{PREFIX_LEN, SUBNET};
use ipnet::Ipv4Net;
use proto::capabilities::Capability;
use proto::model::{Node, WireguardNode};
use raft_store::Tables;
use rand::seq::IteratorRandom;

use crate::error::Error;

/// A node is always sent all its peers, and probes each of them.
pub(super) const MAX_NODES: usize = 1000;

pub fn is_on(tables: &Tables) -> bool {
    tables.cluster().is_some_and(|cluster| cluster.spec.uses_wireguard())
}

/// Refuses to switch the underlay on if that would cut a node off.
pub fn check_switch(tables: &Tables) -> Result<(), Error> {
    if tables.nodes().len() > MAX_NODES {
        return Err(too_many());
    }
    tables.nodes().iter().try_for_each(|node| check_node(node))
}

/// Returns the part in the underlay of a node that registers.
pub fn admit(tables: &Tables, node: &Node) -> Result<Option<Arc<WireguardNode>>, Error> {
    if !is_on(tables) {
        return Ok(None);
    }
    check_node(node)?;
    if node.wireguard.is_some() {
        return Ok(node.wireguard.clone());
    }
    let taken =
        BTreeSet::from_iter(tables.nodes().iter().filter_map(|node| Some(node.wireguard.as_ref()?.address)));
    let free = Ipv4Net::new_assert(SUBNET, PREFIX_LEN).hosts().filter(|address| !taken.contains(address));
    // Nodes that register at once would all get the lowest address, and the store would refuse all but one.
    let address = free.choose(&mut rand::rng()).filter(|_| taken.len() < MAX_NODES).ok_or_else(too_many)?;
    Ok(Some(Arc::new(WireguardNode { address, report: Default::default() })))
}

fn check_node(node: &Node) -> Result<(), Error> {
    let reason = if !node.can(Capability::Underlay) {
        format!("it runs {}; install this version of swarmd there", node.software())
    } else if !node.can(Capability::Wireguard) {
        "its kernel lacks WireGuard; install the module wireguard there, and restart swarmd".into()
    } else {
        return Ok(());
    };
    Err(Error::Precondition(format!("node {} cannot use the WireGuard underlay: {reason}", node.name())))
}

fn too_many() -> Error {
    Error::Precondition(format!("the WireGuard underlay takes at most {MAX_NODES} nodes"))
}
