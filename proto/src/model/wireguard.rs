//! A node's part in the WireGuard underlay. Nodes name each other by their tunnel addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::{Node, NodeState};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WireguardNode {
    pub address: Ipv4Addr,
    pub report: WireguardReport,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WireguardReport {
    pub public_key: Option<[u8; 32]>,
    /// The node's own address below the tunnels.
    pub local: Option<IpAddr>,
    /// The reason why the device does not work; empty if it does.
    pub problem: String,
    /// The managers that the node reaches directly.
    pub relays: BTreeSet<Ipv4Addr>,
    /// The peers that it does not reach directly, with their relays.
    pub detours: BTreeMap<Ipv4Addr, Option<Ipv4Addr>>,
    /// Only managers have these: the endpoints of the peers whose port a NAT has changed.
    pub observed: BTreeMap<Ipv4Addr, SocketAddr>,
}

impl WireguardReport {
    /// Returns whether there is a peer that the node reaches in no way.
    pub fn is_cut_off(&self) -> bool {
        !self.problem.is_empty() || self.detours.values().any(Option::is_none)
    }
}

impl Node {
    /// The public address of a node of the WireGuard underlay, if it is behind NAT.
    pub fn nat_addr(&self) -> Option<IpAddr> {
        let local = self.wireguard.as_ref()?.report.local.or_else(|| self.local_addr())?;
        self.data_path_addr().into_iter().chain(self.status.addr.parse().ok()).find(|addr| *addr != local)
    }
}

/// The names of nodes by their tunnel addresses.
pub struct TunnelNames<'a>(BTreeMap<Ipv4Addr, &'a str>);

impl<'a> TunnelNames<'a> {
    pub fn new(nodes: impl IntoIterator<Item = &'a Node>) -> Self {
        Self(
            nodes
                .into_iter()
                .filter_map(|node| Some((node.wireguard.as_ref()?.address, node.name())))
                .collect(),
        )
    }

    pub fn get(&self, address: Ipv4Addr) -> &'a str {
        self.0.get(&address).unwrap_or(&"a removed node")
    }

    /// Such as "direct", or "home via cloud1, no path to shop". Empty without the underlay.
    pub fn paths(&self, node: &Node) -> String {
        let Some(WireguardNode { report, .. }) = node.wireguard.as_deref() else { return String::new() };
        let mut detours = Vec::from_iter(report.detours.iter().map(|(peer, relay)| match relay {
            Some(relay) => format!("{} via {}", self.get(*peer), self.get(*relay)),
            None => format!("no path to {}", self.get(*peer)),
        }));
        detours.sort();
        match report.public_key {
            _ if node.status.state == NodeState::Down => String::new(),
            _ if !report.problem.is_empty() => report.problem.clone(),
            None => "connecting".into(),
            Some(_) if detours.is_empty() => "direct".into(),
            Some(_) => detours.join(", "),
        }
    }
}
