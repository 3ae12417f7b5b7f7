//! The networks of one machine, and the interfaces of sandboxes on them.
//!
//! The caller chooses all names, addresses and ports, and keeps them apart.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ethernet::Mac;
use ipnet::IpNet;

use crate::desired::{Subnet, Transport};
use crate::key::NetworkKey;

/// The local networks that are to exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalNetworks {
    /// All networks, with those that sandboxes are attached to.
    pub networks: BTreeMap<NetworkKey, Arc<LocalNetwork>>,
    /// False while the caller may not know all local networks and their sandboxes. No network and no port is removed then.
    pub is_complete: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalNetwork {
    pub id: String,
    pub name: String,
    pub driver: LocalDriver,
    pub subnets: Vec<Subnet>,
    /// `None`: 1500 on a bridge, and otherwise that of the host's device.
    pub mtu: Option<u16>,
    /// The host forwards no packet between an internal bridge and another device.
    pub internal: bool,
    /// The host's own addresses on a macvlan network, by which it and its sandboxes reach each other.
    pub host_addresses: Vec<IpAddr>,
}

/// A `parent` is a device of the host. One like `eth0.10` is created as a VLAN device if it is missing, and an empty name
/// stands for a dummy device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalDriver {
    Bridge {
        device: String,
        masquerade: bool,
        /// Inter-container communication: sandboxes reach each other over the bridge.
        icc: bool,
        modes: GatewayModes,
    },
    Macvlan {
        parent: String,
        mode: MacvlanMode,
    },
    Ipvlan {
        parent: String,
        mode: IpvlanMode,
    },
    /// A plugin creates the device of each attachment.
    Remote,
}

/// A gateway mode decides how the packets of one address family pass between a bridge and the outside.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum GatewayMode {
    /// Sandboxes use the host's addresses, and are reached only through the host's ports.
    #[default]
    Nat,
    /// Like `Nat`, but whoever has a route to a sandbox reaches all of its ports.
    NatUnprotected,
    /// Sandboxes use their own addresses, at which their open ports are reached.
    Routed,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GatewayModes {
    pub ipv4: GatewayMode,
    pub ipv6: GatewayMode,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MacvlanMode {
    #[default]
    Bridge,
    Private,
    Vepa,
    Passthru,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum IpvlanMode {
    #[default]
    L2,
    L3,
    L3s,
}

/// The interfaces of a sandbox on local networks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalInterfaces {
    pub attachments: Vec<LocalAttachment>,
    /// The name of the interface on each overlay network that the sandbox of a user is attached to.
    pub overlays: BTreeMap<NetworkKey, String>,
    /// A task has the gateway and the ports of the swarm, and no bridge. Its other interfaces get the numbers that are left.
    pub is_of_task: bool,
}

/// The interface of a sandbox on a local network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalAttachment {
    pub network: Arc<LocalNetwork>,
    /// The name of the device in the sandbox.
    pub interface: String,
    /// An ipvlan device has the address of its parent instead.
    pub mac: Mac,
    /// Addresses with the prefix length of their subnet.
    pub addresses: Vec<IpNet>,
    /// The default routes over this interface. A sandbox has at most one of each family.
    pub gateways: Vec<IpAddr>,
    /// Only on a bridge.
    pub ports: Vec<PortForward>,
    /// The sandbox's own addresses and ports that others may connect to. Only in a routed family of a bridge.
    pub open_ports: Vec<(Transport, SocketAddr)>,
    pub sysctls: Vec<InterfaceSysctl>,
    /// The device of the host that a plugin has created for the sandbox.
    pub device: Option<String>,
    /// Further destinations, each with its gateway unless it is on the link.
    pub routes: Vec<(IpNet, Option<IpAddr>)>,
}

/// The kernel parameter `net.<family>.<group>.<interface>.<name>`. No part contains a dot or a slash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterfaceSysctl {
    pub family: String,
    pub group: String,
    pub name: String,
    pub value: String,
}

/// A port of the host that leads to a sandbox on a bridge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PortForward {
    pub protocol: Transport,
    /// An unspecified address stands for all addresses of its family.
    pub host_address: IpAddr,
    pub host_port: u16,
    pub container_port: u16,
}

impl LocalNetwork {
    pub fn key(&self) -> NetworkKey {
        NetworkKey::new(&self.id)
    }

    /// Returns whether this is a bridge that routes the family of `address`, instead of translating it.
    pub fn routes_family_of(&self, address: IpAddr) -> bool {
        let LocalDriver::Bridge { modes, .. } = &self.driver else { return false };
        let mode = if address.is_ipv4() { modes.ipv4 } else { modes.ipv6 };
        mode == GatewayMode::Routed
    }
}

impl LocalAttachment {
    /// The sandbox's end of a port. Its address is of the family of the host's, if the sandbox has such a one.
    pub fn target(&self, port: &PortForward) -> Option<SocketAddr> {
        let is_routable = |address: &IpAddr| !matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local());
        let mut addresses = self.addresses.iter().map(IpNet::addr).filter(is_routable);
        let of_family = addresses.clone().find(|address| address.is_ipv4() == port.host_address.is_ipv4());
        Some(SocketAddr::new(of_family.or_else(|| addresses.next())?, port.container_port))
    }
}

impl PortForward {
    pub fn on_host(&self) -> SocketAddr {
        SocketAddr::new(self.host_address, self.host_port)
    }
}

impl fmt::Display for PortForward {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.on_host(), self.protocol.name())
    }
}
