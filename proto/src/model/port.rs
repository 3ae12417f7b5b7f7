//! Published ports.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use ipnet::{IpNet, Ipv4Net};

/// The published ports that managers choose for the mesh, as in Docker.
pub const DYNAMIC_MESH_PORTS: RangeInclusive<u16> = 30_000..=32_767;
/// The published ports that the scheduler chooses in host mode. Linux does not give them to clients.
pub const DYNAMIC_HOST_PORTS: RangeInclusive<u16> = 61_000..=65_535;
/// The most ports of a service. Each of its tasks has a copy of them.
pub const MAX_PORTS: usize = 4096;

/// The addresses of nodes on the ingress network. They are link-local, and avoid the clouds' metadata addresses.
/// The second block is used only when the first is full, since version 0.2 does not know it.
pub const MESH_NODE_ADDRESSES: [IpNet; 2] = [
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(169, 254, 192, 0), 19)),
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(169, 254, 224, 0), 19)),
];
/// The number of host addresses in [`MESH_NODE_ADDRESSES`].
pub const MAX_MESH_NODES: usize = 2 * 8190;
/// The node label by which an operator keeps a node out of the mesh, with the value `false`.
pub const INGRESS_LABEL: &str = "swarm.ingress";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    #[default]
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    pub const ALL: [Self; 3] = [Self::Tcp, Self::Udp, Self::Sctp];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        }
    }

    /// Reads the name in any letter case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum PublishMode {
    /// On every node of the mesh, for all tasks.
    #[default]
    Ingress,
    /// On the node of each task, for that task.
    Host,
}

impl PublishMode {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ingress => "ingress",
            Self::Host => "host",
        }
    }
}

/// A port of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    pub protocol: Protocol,
    pub number: u16,
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.protocol.name())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortConfig {
    pub name: String,
    pub protocol: Protocol,
    /// The port of the task.
    pub target: u16,
    /// The port of the nodes; `None` until one is chosen.
    pub published: Option<u16>,
    pub mode: PublishMode,
    /// The port is published only on the addresses that a node has in this subnet.
    pub host_ip: Option<IpNet>,
    /// The clients that may connect; empty for all.
    pub allow: Vec<IpNet>,
}

impl PortConfig {
    pub fn port(&self) -> Option<Port> {
        self.published.map(|number| Port { protocol: self.protocol, number })
    }

    pub fn is_in_mesh(&self) -> bool {
        self.mode == PublishMode::Ingress
    }

    /// Returns whether the port is published on an address in `host_ip`. `None` stands for all addresses.
    pub fn is_on(&self, host_ip: Option<IpNet>) -> bool {
        self.host_ip.zip(host_ip).is_none_or(|(a, b)| a.contains(&b) || b.contains(&a))
    }

    /// Returns whether this port is `wanted`, or was chosen for it.
    pub fn fulfils(&self, wanted: &Self) -> bool {
        *self == Self { published: wanted.published.or(self.published), ..wanted.clone() }
    }
}

/// Finds ports by their published port and address. It omits ports whose number has not been chosen.
#[derive(Debug, Default)]
pub struct PortIndex<'a>(BTreeMap<Port, Vec<&'a PortConfig>>);

impl<'a> PortIndex<'a> {
    /// The ports that are published as `port` on an address in `host_ip`.
    pub fn on(&self, port: Port, host_ip: Option<IpNet>) -> impl Iterator<Item = &'a PortConfig> {
        self.0.get(&port).into_iter().flatten().copied().filter(move |config| config.is_on(host_ip))
    }

    /// The ports that would take some of the same connections as `config`.
    pub fn overlapping(&self, config: &PortConfig) -> impl Iterator<Item = &'a PortConfig> {
        config.port().into_iter().flat_map(|port| self.on(port, config.host_ip))
    }
}

impl<'a> FromIterator<&'a PortConfig> for PortIndex<'a> {
    fn from_iter<I: IntoIterator<Item = &'a PortConfig>>(configs: I) -> Self {
        let mut index = Self::default();
        for config in configs {
            if let Some(port) = config.port() {
                index.0.entry(port).or_default().push(config);
            }
        }
        index
    }
}

/// A published port that a program of a node has, or for which the node has no address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TakenPort {
    pub port: Port,
    /// `None` if the program has the port on all addresses.
    pub address: Option<IpAddr>,
    /// Name and process id; empty if they are not known.
    pub program: String,
    /// The port's `host_ip`, if the node has no address in it. No program has the port then.
    pub missing_address: Option<IpNet>,
}

impl TakenPort {
    /// The most taken ports that a node reports.
    pub const MAX_REPORTED: usize = 64;

    /// Says in one line why the port is not served on the node with this host name.
    pub fn describe(&self, node: &str) -> String {
        if let Some(host_ip) = self.missing_address.as_ref().map(address_or_subnet) {
            return format!(
                "published port {} cannot be reached on node {node}, which has no address that matches \
                 host-ip={host_ip}",
                self.port
            );
        }
        let program = if self.program.is_empty() { "another program" } else { &self.program };
        let address = self.address.map(|address| format!("{address} of ")).unwrap_or_default();
        format!("published port {} is in use by {program} on {address}node {node}, which keeps it", self.port)
    }
}

/// Writes a subnet with one address as that address.
pub fn address_or_subnet(net: &IpNet) -> String {
    if net.prefix_len() == net.max_prefix_len() { net.addr().to_string() } else { net.to_string() }
}

/// Reads what [`address_or_subnet`] writes. An address of zeros stands for all of its family, as in `bind`.
pub fn parse_address_or_subnet(text: &str) -> Option<IpNet> {
    let net = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).ok()?.trunc();
    match net.addr().to_canonical() {
        _ if net.prefix_len() < net.max_prefix_len() => Some(net),
        address if address.is_unspecified() => IpNet::new(address, 0).ok(),
        address => Some(address.into()),
    }
}
