//! Decides which peers a node has, where it finds them, and who forwards for them. Pure.
//!
//! A peer behind NAT is tried at its own address if it is behind the same NAT and in a subnet of this node. If only one
//! of these holds, the public address follows. Otherwise the public address comes first, and the own one follows only
//! if the operator has set it.
//!
//! Invariant: two nodes with keys have each other as peers, with the same relay, or neither has the other.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

use ethernet::wireguard::PORT;
use proto::model::{Node, NodeId, NodeState, VTEP_LABEL};
use proto::underlay::{Peer, Peers};
use raft_store::Tables;

use crate::features::network::directory;

/// The headers of WireGuard over IPv6. Over IPv4, 20 of these bytes are left for links such as PPPoE.
const OVERHEAD: u32 = 80;
/// Overlays can carry IPv6 with this MTU. On a link that takes less, the outer packets are fragmented.
const MIN_MTU: u32 = 1330;
/// The internet takes no more, whatever the devices say.
const ETHERNET_MTU: u32 = 1500;

pub fn of(tables: &Tables, id: &NodeId) -> Peers {
    let Some(own) = tables.node(id) else { return Peers::default() };
    let mut others = neighbours(tables, id);
    if needs_relay(own) {
        others.extend(tables.nodes().managers().map(|manager| &manager.id));
    }
    if own.manager.is_some() {
        others.extend(tables.nodes().iter().filter(|node| needs_relay(node)).map(|node| &node.id));
    }
    others.remove(id);
    let smallest = tables.nodes().iter().filter_map(|node| node.mtu()).fold(ETHERNET_MTU, u32::min);
    Peers {
        mtu: smallest.saturating_sub(OVERHEAD).max(MIN_MTU),
        is_relay: own.manager.is_some(),
        peers: others.into_iter().filter_map(|other| peer(tables, own, tables.node(other)?)).collect(),
    }
}

/// The nodes that share an overlay with this one. Two nodes of the mesh exchange packets only for a task on one of them.
fn neighbours<'a>(tables: &'a Tables, own: &NodeId) -> BTreeSet<&'a NodeId> {
    let (ids, mut nodes) = (directory::networks(tables, own), BTreeSet::new());
    for network in
        ids.iter().filter_map(|id| tables.networks().get(id)).filter(|network| network.vni().is_some())
    {
        let has_task = |node| tables.tasks().placed().ids_on(&network.id, node).next().is_some();
        let needs_all = !network.spec.ingress || has_task(own);
        nodes.extend(tables.network_usage().nodes_on(&network.id).filter(|node| needs_all || has_task(node)));
    }
    nodes
}

fn needs_relay(node: &Node) -> bool {
    node.nat_addr().is_some() || node.wireguard.as_ref().is_some_and(|own| !own.report.detours.is_empty())
}

pub fn peer(tables: &Tables, own: &Node, other: &Node) -> Option<Peer> {
    let wireguard = other.wireguard.as_ref()?;
    Some(Peer {
        address: wireguard.address.into(),
        public_key: wireguard.report.public_key?.into(),
        endpoints: endpoints(tables, own, other)?.iter().map(ToString::to_string).collect(),
        relay: relay(tables, [own, other]).map(Into::into),
        is_relay: other.manager.is_some(),
        is_down: other.status.state == NodeState::Down,
    })
}

fn endpoints(tables: &Tables, own: &Node, other: &Node) -> Option<Vec<SocketAddr>> {
    let wireguard = other.wireguard.as_ref()?;
    let local = SocketAddr::new(wireguard.report.local?, PORT);
    let Some(nat) = other.nat_addr() else { return Some(vec![local]) };
    let observers = tables.nodes().managers().filter(|manager| manager.status.state != NodeState::Down);
    let mut observed = observers
        .filter_map(|manager| manager.wireguard.as_ref()?.report.observed.get(&wireguard.address).copied());
    let public = observed.find(|endpoint| endpoint.ip() == nat).unwrap_or((nat, PORT).into());
    let is_routed = own.routes().any(|route| route.contains(&local.ip()));
    Some(match (own.nat_addr() == Some(nat), is_routed) {
        (true, true) => vec![local],
        (true, false) | (false, true) => vec![local, public],
        (false, false) if other.engine_label(VTEP_LABEL).is_some() => vec![public, local],
        (false, false) => vec![public],
    })
}

/// The first manager that both reach directly.
fn relay(tables: &Tables, pair: [&Node; 2]) -> Option<Ipv4Addr> {
    let reaches =
        |node: &Node, relay| node.wireguard.as_ref().is_some_and(|own| own.report.relays.contains(&relay));
    let mut managers =
        tables.nodes().managers().filter_map(|manager| Some(manager.wireguard.as_ref()?.address));
    managers.find(|relay| pair.iter().all(|node| needs_relay(node) && reaches(node, *relay)))
}
