//! The networks and ports that a container is to have, and what it has of them while it runs. Both are stored.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::SystemTime;

use ethernet::Mac;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::overlay::Overlay;
use super::ports::{BoundPort, PortBinding};
use crate::dns::SHORT_ID;
use crate::resolv_conf::Dns;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContainerNetworking {
    pub name: String,
    pub hostname: String,
    /// In the order of the interfaces. `bridge`, `host` and `none` are networks too.
    pub endpoints: Vec<EndpointConfig>,
    pub ports: Vec<PortBinding>,
    /// The servers of `--dns`.
    pub nameservers: Vec<IpAddr>,
    pub resolver: Dns,
}

/// The settings of a container on one network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EndpointConfig {
    /// A name, an id or the beginning of one. It is stored as the name.
    pub network: String,
    pub ipv4: Option<Ipv4Addr>,
    pub ipv6: Option<Ipv6Addr>,
    /// Further addresses of the interface. Their users see to it that they are unique.
    pub link_local: Vec<IpAddr>,
    #[serde(with = "super::mac")]
    pub mac: Option<Mac>,
    pub aliases: Vec<String>,
    pub links: Vec<Link>,
    /// The default route goes through the network with the highest one.
    pub gw_priority: i32,
    pub driver_options: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The id of the other container, or its name if it may not exist yet.
    pub container: String,
    pub alias: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Container {
    pub name: String,
    pub hostname: String,
    pub endpoints: Vec<Endpoint>,
    pub ports: Vec<PortBinding>,
    pub nameservers: Vec<IpAddr>,
    pub resolver: Dns,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Endpoint {
    pub config: EndpointConfig,
    /// It is chosen once, so that it is the same after each start.
    pub interface: String,
    /// The time of the claim to the fixed addresses.
    pub since: SystemTime,
}

/// All that a started container has.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Leases {
    /// By the name of the network.
    pub networks: BTreeMap<String, Lease>,
    /// The endpoint on the gateway of overlay and plugin networks, which the user has not asked for.
    pub gateway: Option<Endpoint>,
    pub ports: Vec<BoundPort>,
    /// The servers in the container's `/etc/resolv.conf`.
    pub nameservers: Vec<IpAddr>,
    /// It stays set until the container stops, since programs read `/etc/resolv.conf` only once.
    pub has_resolver: bool,
}

/// All that a started container has on one network.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Lease {
    pub endpoint_id: String,
    /// None on `host` and `none`.
    #[serde(with = "super::mac")]
    pub mac: Option<Mac>,
    /// At most one of each family, with the prefix length of its subnet.
    pub addresses: Vec<IpNet>,
    /// The routers that the network offers, at most one of each family.
    pub gateways: Vec<IpAddr>,
    /// The device that a plugin has created.
    pub device: Option<String>,
    /// The routes that a plugin asks for.
    pub routes: Vec<(IpNet, Option<IpAddr>)>,
    /// The plugin gives the container no egress, and lets this machine provide it.
    pub needs_gateway: bool,
    /// Set on a network of the swarm. The lease has no addresses once the managers have revoked them.
    pub overlay: Option<Overlay>,
}

impl Leases {
    /// Returns whether the container still needs its lease on the network.
    pub fn is_needed(&self, container: &Container, network: &str) -> bool {
        container.is_on(network) || self.gateway.as_ref().is_some_and(|gateway| gateway.network() == network)
    }
}

impl Lease {
    /// The overlay network on which the lease has addresses.
    pub fn joined_overlay(&self) -> Option<&Overlay> {
        self.overlay.as_ref().filter(|_| !self.addresses.is_empty())
    }
}

impl EndpointConfig {
    pub fn fixed_addresses(&self) -> impl Iterator<Item = IpAddr> + use<> {
        self.ipv4.map(IpAddr::V4).into_iter().chain(self.ipv6.map(IpAddr::V6))
    }

    /// With the prefix lengths of RFC 3927 and RFC 4291.
    pub(super) fn link_local_nets(&self) -> impl Iterator<Item = IpNet> {
        self.link_local
            .iter()
            .map(|address| IpNet::new_assert(*address, if address.is_ipv4() { 16 } else { 64 }))
    }

    pub(super) fn fixed_address(&self, is_ipv6: bool) -> Option<IpAddr> {
        self.fixed_addresses().find(|address| address.is_ipv6() == is_ipv6)
    }
}

impl Endpoint {
    pub fn network(&self) -> &str {
        &self.config.network
    }
}

impl Container {
    pub fn is_on(&self, network: &str) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.network() == network)
    }

    /// The names by which others find the container on a user-defined network, its own name first.
    pub fn dns_names(&self, id: &str, config: &EndpointConfig) -> Vec<String> {
        let aliases = config.aliases.iter().map(String::as_str);
        let all = [self.name.as_str()]
            .into_iter()
            .chain(aliases)
            .chain([id.get(..SHORT_ID).unwrap_or(id), &self.hostname]);
        let mut seen = std::collections::BTreeSet::new();
        all.filter(|name| !name.is_empty() && seen.insert(*name)).map(str::to_owned).collect()
    }
}
