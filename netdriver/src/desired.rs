//! The input of [`ensure`](crate::Netdriver::ensure): the networks and sandboxes that are to exist on one node.
//!
//! A [`Desired`] is complete: what this driver owns and a `Desired` does not name is removed as soon as a scope covers
//! it. Keys become file names and, hashed, device names, so they must not change.

mod local;
mod policy;
mod ports;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ethernet::Mac;
use imbl::{OrdMap, OrdSet};
use ipnet::IpNet;

use crate::key::{Netns, NetworkKey, PeerKey, SandboxKey};
pub use local::{
    GatewayMode, GatewayModes, InterfaceSysctl, IpvlanMode, LocalAttachment, LocalDriver, LocalInterfaces,
    LocalNetwork, LocalNetworks, MacvlanMode, PortForward,
};
pub use policy::{AllowedPorts, Egress, Guard, Member, NetworkPolicy, Tag};
pub(crate) use ports::mesh_link_local;
pub use ports::{Frontend, HostPort, Mesh, MeshMember, MeshPorts, Port, Restriction, TakenPort, Transport};

use crate::esp::Encryption;

/// Everything that is to exist on the node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Desired {
    pub networks: BTreeMap<NetworkKey, Network>,
    pub sandboxes: BTreeMap<SandboxKey, Sandbox>,
    pub mesh: Mesh,
    pub local: LocalNetworks,
}

impl Desired {
    pub fn overlay(&self, key: &NetworkKey) -> Option<&Overlay> {
        self.networks.get(key)?.as_overlay()
    }

    pub fn overlays(&self) -> impl Iterator<Item = &Overlay> {
        self.networks.values().filter_map(Network::as_overlay)
    }
}

/// A network, with the state of its driver.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "most networks are overlays")]
pub enum Network {
    Overlay(Overlay),
    /// The host's own network. A container on it has no sandbox.
    Host,
    /// A sandbox gets no interface.
    None,
}

impl Network {
    pub fn as_overlay(&self) -> Option<&Overlay> {
        if let Self::Overlay(overlay) = self { Some(overlay) } else { None }
    }
}

impl From<Overlay> for Network {
    fn from(overlay: Overlay) -> Self {
        Self::Overlay(overlay)
    }
}

/// One VXLAN network (RFC 7348) as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overlay {
    /// VXLAN network identifier, 1 to 2^24 - 1 (RFC 7348 section 5).
    pub vni: u32,
    /// UDP port of the tunnels, the same on every node; IANA assigned 4789.
    pub port: u16,
    /// The source address of the tunnels. A device in the host's namespace must have it.
    pub local: IpAddr,
    /// The address to which peers send, if a router translates it to `local` and back (1:1 NAT).
    pub advertised: Option<IpAddr>,
    pub subnets: Vec<Subnet>,
    /// Bytes of an inner IP packet. `None`: the MTU of the device that has `local`, less 50 (IPv4 underlay) or 70 (IPv6
    /// underlay), and on an encrypted network less what ESP adds.
    pub mtu: Option<u16>,
    /// An internal network has no gateway: no device has the gateways' addresses.
    pub internal: bool,
    /// The network carries the mesh: its sandboxes exchange packets with hosts, and not with each other.
    pub ingress: bool,
    /// Multicast and broadcast frames go to each node that has a peer.
    pub multicast: bool,
    /// So do ARP and neighbour discovery, which the VXLAN device otherwise answers itself. It needs `multicast`.
    pub floating_addresses: bool,
    /// `None`: the network is not encrypted.
    pub encryption: Option<Encryption>,
    /// The network's endpoints. Those with this node's [VTEP](Self::vtep) are on this node and are passed over.
    pub peers: Peers,
    /// The services whose addresses each attached sandbox can reach.
    pub services: Services,
    /// `None`: the network's frames are not checked. On the ingress network, any policy only turns on the barriers.
    pub policy: Option<NetworkPolicy>,
}

impl Overlay {
    /// The address by which peers know this node.
    pub fn vtep(&self) -> IpAddr {
        self.advertised.unwrap_or(self.local)
    }
}

/// A persistent map, like [`Services`]: the driver remembers the peers that the kernel was configured for, and compares
/// two versions in the time that their difference takes.
pub type Peers = OrdMap<PeerKey, Arc<Peer>>;

/// Services by their virtual address. The address is of one of the network's subnets, and no device has it.
pub type Services = OrdMap<IpAddr, Arc<Service>>;

/// The backends of a virtual address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Service {
    /// Backends that get new connections, each the same share. They are of the virtual address's family. Without any,
    /// connections are refused.
    pub backends: OrdSet<IpAddr>,
    /// Backends that get no new connections and keep those that they have. Connections to any other address are deleted
    /// from connection tracking, so that their next packet goes to a backend.
    pub leaving: OrdSet<IpAddr>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subnet {
    pub net: IpNet,
    /// The bridge of every node has this address, so requests to it never leave the node.
    pub gateway: IpAddr,
}

/// An endpoint of a network, on this node or another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub mac: Mac,
    pub addresses: Vec<IpAddr>,
    pub vtep: IpAddr,
    /// The other addresses from which the packets of its node may arrive, if NAT is involved.
    pub sources: Vec<IpAddr>,
}

impl Peer {
    pub(crate) fn senders(&self) -> impl Iterator<Item = IpAddr> {
        std::iter::once(self.vtep).chain(self.sources.iter().copied())
    }
}

/// The network namespace of one task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sandbox {
    /// The sandbox's networks, each at most once. The first attachment becomes `eth0`, the next `eth1`, and so on.
    pub attachments: Vec<Attachment>,
    /// Adds a last interface on the node's NAT bridge, with the default routes.
    pub outbound: bool,
    /// Redirects 127.0.0.11:53 (UDP and TCP) to [`RESOLVER_PORT`] of the same address.
    pub resolver: bool,
    /// The interface on the ingress network, over which the connections of the mesh arrive.
    pub ingress: Option<Attachment>,
    pub host_ports: Vec<HostPort>,
    /// Always set for the sandbox of a user. Of the other fields, that can have only attachments and the resolver.
    pub local: Option<LocalInterfaces>,
    /// `None`: outbound access is not restricted.
    pub egress: Option<Arc<Egress>>,
    /// Its outbound access includes the [metadata services](crate::Config::metadata_addresses).
    pub reaches_metadata: bool,
}

impl Sandbox {
    /// The attachments with that to the ingress network.
    pub(crate) fn all_attachments(&self) -> impl Iterator<Item = &Attachment> {
        self.attachments.iter().chain(&self.ingress)
    }

    pub(crate) fn local_attachments(&self) -> &[LocalAttachment] {
        self.local.as_ref().map_or(&[], |local| &local.attachments)
    }
}

/// The port on 127.0.0.11 of a sandbox that its DNS resolver must listen on.
///
/// The port is fixed, since the redirection outlives the process that answers. It is outside of the range from which
/// Linux gives ports to clients, so that no application gets it by chance.
pub const RESOLVER_PORT: u16 = 61053;

/// The interface of a sandbox on a network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attachment {
    pub network: NetworkKey,
    pub mac: Mac,
    /// Addresses with the prefix length of their subnet.
    pub addresses: Vec<IpNet>,
    /// Further destinations on the same link: the network's other subnets, and multicast groups.
    pub subnets: Vec<IpNet>,
}

/// The part of the node that one [`ensure`](crate::Netdriver::ensure) covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// The whole node. What this driver owns and the [`Desired`] does not name is removed.
    All,
    /// The whole node, but for these networks and sandboxes, whose desired state the caller does not know.
    AllExcept(BTreeSet<Netns>),
    /// The named networks and sandboxes. Those that are not desired are removed.
    ///
    /// The networks that a sandbox is attached to are created if they are missing, and otherwise left alone. The
    /// services of a network are updated in all existing sandboxes that are attached to it.
    Only { networks: BTreeSet<NetworkKey>, sandboxes: BTreeSet<SandboxKey> },
}

impl Scope {
    pub fn network(key: impl Into<NetworkKey>) -> Self {
        Self::Only { networks: BTreeSet::from([key.into()]), sandboxes: BTreeSet::new() }
    }

    pub fn sandbox(key: impl Into<SandboxKey>) -> Self {
        Self::Only { networks: BTreeSet::new(), sandboxes: BTreeSet::from([key.into()]) }
    }
}
