//! A network of this machine, as a user has asked for it and as it is stored.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::SystemTime;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::numbers::is_host_address;

/// The names of the built-in networks. The first two are also the names of their drivers.
pub const BRIDGE: &str = "bridge";
pub const HOST: &str = "host";
pub const NONE: &str = "none";
/// The bridge by which containers on overlay networks reach the outside. It has the name that it has in Docker.
pub const GATEWAY: &str = "docker_gwbridge";
/// The driver of the network `none` and of config-only networks.
pub const NULL_DRIVER: &str = "null";
pub const DEFAULT_IPAM: &str = "default";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkSpec {
    pub name: String,
    /// Empty for `bridge`.
    pub driver: String,
    pub options: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    pub without_ipv4: bool,
    pub ipv6: bool,
    pub internal: bool,
    /// Only shown: containers can be attached to every local network.
    pub attachable: bool,
    pub config_only: bool,
    /// The config-only network whose settings this one has; empty if there is none.
    pub config_from: String,
    /// Empty for the built-in one.
    pub ipam_driver: String,
    /// Clients expect to get back what they have sent: no options, or an empty set of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipam_options: Option<BTreeMap<String, String>>,
    pub pools: Vec<Pool>,
}

/// A subnet, with the addresses of it that containers may get.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pool {
    pub subnet: IpNet,
    /// Containers without a fixed address get one of this part of the subnet.
    pub range: Option<IpNet>,
    /// None in a config-only network, and on an internal bridge that leaves the host out.
    pub gateway: Option<IpAddr>,
    /// Addresses of other machines, by their names.
    pub reserved: BTreeMap<String, IpAddr>,
    /// The id that an IPAM plugin has for the pool.
    pub plugin_id: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    pub id: String,
    pub created: SystemTime,
    /// With all defaults, and with the subnets that were chosen.
    pub spec: NetworkSpec,
}

impl Pool {
    pub fn is_ipv6(&self) -> bool {
        self.subnet.addr().is_ipv6()
    }

    /// Returns whether the address is one for a host, and neither the gateway's nor one that the pool gives out.
    pub(super) fn is_spare(&self, address: IpAddr) -> bool {
        let is_kept = self.range.is_some_and(|range| !range.contains(&address))
            || self.reserved.values().any(|other| *other == address);
        is_kept && self.gateway != Some(address) && is_host_address(self.subnet, address)
    }

    /// The address with the prefix length of the subnet.
    pub(super) fn with_prefix(&self, address: IpAddr) -> IpNet {
        IpNet::new(address, self.subnet.prefix_len()).unwrap_or_else(|_| address.into())
    }
}

impl NetworkSpec {
    pub(super) fn has_ipam_plugin(&self) -> bool {
        self.ipam_driver != DEFAULT_IPAM
    }

    /// For each address family of the network, whether it is IPv6.
    pub(super) fn families(&self) -> impl Iterator<Item = bool> + use<> {
        [(!self.without_ipv4).then_some(false), self.ipv6.then_some(true)].into_iter().flatten()
    }
}

impl Network {
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    pub fn is_built_in(&self) -> bool {
        is_built_in(self.name())
    }

    pub(super) fn pool_of(&self, address: IpAddr) -> Option<&Pool> {
        self.spec.pools.iter().find(|pool| pool.subnet.contains(&address))
    }
}

pub fn is_built_in(name: &str) -> bool {
    [BRIDGE, HOST, NONE].contains(&name)
}

/// The 64 hexadecimal digits of an id.
pub(super) fn id_from(bytes: [u8; 32]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
