//! The kernel state that this driver manages: network namespaces, with their devices, addresses, routes and rules.
//!
//! The same types describe what is wanted and what was found, so that one planner compares them: `driver` says what is
//! wanted, `observe` reads what is there, `plan` compares and `apply` changes the kernel.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use ethernet::Mac;
use ipnet::IpNet;

use super::nft::Rules;
use super::sysctl::DeviceSysctl;
use crate::desired::{IpvlanMode, MacvlanMode};
use crate::family::Family;
use crate::key::Netns;

/// `GSO_LEGACY_MAX_SIZE`, which a new device has.
pub const DEFAULT_GSO_MAX_SIZE: u32 = 65_536;

/// The kernel's names for kinds of devices.
pub const DUMMY: &str = "dummy";
pub const VLAN: &str = "vlan";
pub const WIREGUARD: &str = "wireguard";

/// Several namespaces, each whole or in part.
pub type KernelState = BTreeMap<Netns, NetnsState>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetnsState {
    pub links: BTreeMap<String, Link>,
    pub default_route: Option<DefaultRoute>,
    /// The further default routes of a sandbox, for IPv6 and for published ports, and the rules that choose their tables.
    pub gateway_routes: BTreeSet<GatewayRoute>,
    pub routing_rules: BTreeSet<RoutingRule>,
    /// The driver's nftables table: the gateway's, or the one that marks the frames of an encrypted network.
    pub rules: Option<Rules>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DefaultRoute {
    pub via: Ipv4Addr,
    pub link: String,
}

/// A route of a sandbox on local networks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StaticRoute {
    pub destination: IpNet,
    pub via: Option<IpAddr>,
    pub link: String,
}

impl fmt::Display for StaticRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let via = self.via.map(|via| format!(" via {via}")).unwrap_or_default();
        write!(f, "{}{via} dev {}", self.destination, self.link)
    }
}

/// A default route of either family, in any table.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct GatewayRoute {
    pub table: u32,
    pub via: IpAddr,
    pub link: String,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoutingRule {
    pub family: Family,
    pub selector: Selector,
    pub table: u32,
}

/// The packets that a routing rule applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Selector {
    Source(IpAddr),
    Mark { value: u32, mask: u32 },
}

/// A network device. In a wanted state, `None` leaves an attribute to the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    pub kind: LinkKind,
    pub mac: Option<Mac>,
    pub mtu: Option<u32>,
    pub alias: Option<String>,
    /// Name of the bridge that the device is a port of.
    pub master: Option<String>,
    pub bridge_port: Option<BridgePort>,
    /// The kernel generates no IPv6 addresses for the device (`addrgenmode none`), and so sends neither multicast
    /// listener reports nor duplicate address detection.
    pub no_ipv6_autoconf: bool,
    pub up: bool,
    pub addresses: BTreeSet<IpNet>,
    /// Destinations that are reached over this device without a gateway. Only in sandboxes and for published
    /// ports; the routes that the kernel derives from addresses are among those that were found.
    pub routes: BTreeSet<IpNet>,
    /// Static entries of the bridge's forwarding database for this port.
    pub bridge_fdb: BTreeSet<Mac>,
    /// Forwarding database of a VXLAN device: the VTEP behind which a MAC address is.
    pub vxlan_fdb: BTreeMap<Mac, IpAddr>,
    /// The VTEPs to which a VXLAN device copies the frames that have no entry.
    pub flood_list: BTreeSet<IpAddr>,
    /// Permanent entries of the neighbour table.
    pub neighbours: BTreeMap<IpAddr, Mac>,
    /// True if a VXLAN device leaves the checksums of what it sends to the device below. `None`: left as it is, or not
    /// read.
    pub checksum_offload: Option<bool>,
    /// Bytes of the largest packet before segmentation. It is read for IPv4, and set for both families. `None`: left as
    /// it is, or the kernel has no BIG TCP for IPv4.
    pub gso_max_size: Option<u32>,
    /// The parameters that are written before the device is set up. They are not read.
    pub sysctls: &'static [DeviceSysctl],
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkKind {
    Loopback,
    Bridge,
    Vxlan(Vxlan),
    /// One end of a veth pair, and where the other end is. `None`: the other end is not the one that is wanted.
    Veth(Option<LinkRef>),
    /// Only wanted. Such a device is read as `Other`.
    Stacked(Stacked),
    /// Only wanted: the host's device of this name, moved into a sandbox.
    Moved(String),
    Other(String),
}

impl LinkKind {
    /// The kernel's name for the kind; empty if it is not known.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Loopback | Self::Moved(_) => "",
            Self::Bridge => "bridge",
            Self::Vxlan(_) => "vxlan",
            Self::Veth(_) => "veth",
            Self::Stacked(stacked) => match stacked.kind {
                StackedKind::Vlan(_) => VLAN,
                StackedKind::Macvlan(_) => "macvlan",
                StackedKind::Ipvlan(_) => "ipvlan",
            },
            Self::Other(kind) => kind,
        }
    }
}

/// A device on top of one of the host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stacked {
    pub parent: String,
    pub kind: StackedKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StackedKind {
    Vlan(u16),
    Macvlan(MacvlanMode),
    Ipvlan(IpvlanMode),
}

/// Attributes of a VXLAN device that the kernel does not change: other attributes need another device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Vxlan {
    pub vni: u32,
    pub port: u16,
    pub local: Option<IpAddr>,
    pub learning: bool,
    /// The device answers ARP requests and neighbour solicitations from its neighbour table.
    pub proxy: bool,
}

/// A device, named by its namespace and its name in there.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkRef {
    pub netns: Netns,
    pub name: String,
}

/// The settings of a bridge port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BridgePort {
    pub learning: bool,
    /// The port gets unicast frames whose destination the bridge does not know.
    pub flood: bool,
    /// The port cannot reach other isolated ports.
    pub isolated: bool,
    /// Frames may leave by the port by which they came.
    pub hairpin: bool,
}

impl BridgePort {
    /// The settings of a port that was just added to its bridge.
    pub const KERNEL_DEFAULT: Self = Self { learning: true, flood: true, isolated: false, hairpin: false };
}

impl Link {
    /// A device that is down and has no attributes but its kind.
    pub fn new(kind: LinkKind) -> Self {
        Self {
            kind,
            mac: None,
            mtu: None,
            alias: None,
            master: None,
            bridge_port: None,
            no_ipv6_autoconf: false,
            up: false,
            addresses: BTreeSet::new(),
            routes: BTreeSet::new(),
            bridge_fdb: BTreeSet::new(),
            vxlan_fdb: BTreeMap::new(),
            flood_list: BTreeSet::new(),
            neighbours: BTreeMap::new(),
            checksum_offload: None,
            gso_max_size: None,
            sysctls: &[],
        }
    }

    /// The device that the kernel has right after it created `wanted` in `netns`.
    ///
    /// In the driver's own namespaces IPv6 autoconfiguration is off for new devices; the host's settings are the
    /// host's.
    pub fn as_created(wanted: &Self, netns: &Netns) -> Self {
        let master = wanted.master.clone().filter(|_| !wanted.is_second_end(netns));
        Self {
            mac: wanted.mac,
            mtu: wanted.mtu,
            bridge_port: master.as_ref().map(|_| BridgePort::KERNEL_DEFAULT),
            master,
            no_ipv6_autoconf: *netns != Netns::Host,
            checksum_offload: matches!(wanted.kind, LinkKind::Vxlan(_)).then_some(true),
            gso_max_size: wanted.gso_max_size.map(|_| DEFAULT_GSO_MAX_SIZE),
            ..Self::new(wanted.kind.clone())
        }
    }

    /// Returns whether the device, which is in `netns`, is created together with the other end of its veth pair.
    pub(crate) fn is_second_end(&self, netns: &Netns) -> bool {
        self.veth_peer().is_some_and(|peer| peer.netns < *netns)
    }

    /// The other end of a veth pair.
    pub fn veth_peer(&self) -> Option<&LinkRef> {
        match &self.kind {
            LinkKind::Veth(peer) => peer.as_ref(),
            _ => None,
        }
    }

    pub fn vxlan(&self) -> Option<&Vxlan> {
        match &self.kind {
            LinkKind::Vxlan(vxlan) => Some(vxlan),
            _ => None,
        }
    }
}
