//! The networks of a swarm.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

use super::{Annotations, DefaultPolicy, Driver, Meta, NetworkId, POLICY_OPTION};

/// The driver that networks have unless another is named.
pub const OVERLAY_DRIVER: &str = "overlay";

/// The driver of networks that hold nothing but settings for others (`--config-only`), as Docker shows it.
pub const CONFIG_ONLY_DRIVER: &str = "null";

/// Driver option that carries the VXLAN network identifier, as Docker's overlay driver has it.
pub const VXLAN_ID_LIST: &str = "com.docker.network.driver.overlay.vxlanid_list";

/// The highest VXLAN network identifier: identifiers have 24 bits (RFC 7348, section 5).
pub const MAX_VNI: u32 = (1 << 24) - 1;

/// The UDP port that is assigned to VXLAN (RFC 7348, section 8).
pub const DEFAULT_VXLAN_PORT: u16 = 4789;

/// The pool of a swarm whose admin has named none.
pub const DEFAULT_ADDRESS_POOL: IpNet =
    IpNet::new_assert(IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 0)), 8);

/// The mask length of the smallest IPv4 subnet that has room for a gateway and a task.
pub const MAX_IPV4_MASK: u8 = 30;

/// The mask length of IPv6 subnets (RFC 4291, section 2.5.1).
pub const IPV6_SUBNET_SIZE: u8 = 64;

/// Stands in lines for `/etc/hosts` for the address at which a task reaches its node, as in Docker.
pub const HOST_GATEWAY: &str = "host-gateway";

/// Driver option for networks whose packets are encrypted between nodes. As in Docker, an empty value means yes.
pub const ENCRYPTED: &str = "encrypted";
/// The driver option that makes an overlay carry multicast and broadcast between nodes.
pub const MULTICAST: &str = "multicast";
/// The managers add this option to the state of a network with multicast, if all nodes know it. ARP and neighbour
/// discovery then cross the network. It cannot be added later, since a node without it swallows the answers of its tasks.
pub const FLOATING_ADDRESSES: &str = "swarmd.floating-addresses";

/// Returns whether the driver is macvlan, ipvlan or a plugin. Such a driver connects the containers of each node by itself, and the
/// swarm gives only addresses and names.
pub fn is_node_local_driver(name: &str) -> bool {
    !["", OVERLAY_DRIVER, CONFIG_ONLY_DRIVER].contains(&name)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Network {
    pub id: NetworkId,
    pub meta: Meta,
    pub spec: NetworkSpec,
    /// The subnets and the identifier from the allocator; `None` before the allocation.
    pub state: Option<NetworkState>,
}

impl Network {
    pub fn has_floating_addresses(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.options.contains_key(FLOATING_ADDRESSES))
    }

    pub fn name(&self) -> &str {
        &self.spec.annotations.name
    }

    pub fn vni(&self) -> Option<u32> {
        self.state.as_ref()?.vni()
    }

    pub fn is_encrypted(&self) -> bool {
        self.spec.is_encrypted()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkSpec {
    pub annotations: Annotations,
    pub driver: Driver,
    pub ipv6: bool,
    /// The network has no access to other networks.
    pub internal: bool,
    /// Containers that do not belong to a task may be attached to the network.
    pub attachable: bool,
    /// The network carries the mesh of published ports. A swarm has one such network at most.
    pub ingress: bool,
    /// For an address family without a subnet, the allocator chooses one.
    pub ipam: Vec<IpamConfig>,
    /// Name of the network whose settings these are; none: its own. With a node-local driver it is not a network of the swarm:
    /// each node has one of this name, with its options for the driver.
    pub config_from: Option<String>,
}

impl NetworkSpec {
    /// Marks a network in a stack's spec whose project says `attachable` itself, with either value. The network does not
    /// get this label.
    pub const EXPLICIT_LABEL: &str = "swarmd.closed";

    /// Returns whether this network of a stack's spec is attachable on every node.
    pub fn is_explicitly_attachable(&self) -> bool {
        self.attachable && self.annotations.labels.get(Self::EXPLICIT_LABEL).is_some()
    }

    /// Any container can join a network of Compose. But a node that joins gets the keys, so an encrypted network is
    /// attachable only on request.
    pub fn is_attachable_by_default(&self) -> bool {
        !self.is_node_local() && !self.is_encrypted()
    }

    /// The network only holds settings for other networks: it has no subnets, and no task can be attached to it.
    pub fn is_config_only(&self) -> bool {
        self.driver.name == CONFIG_ONLY_DRIVER
    }

    pub fn is_node_local(&self) -> bool {
        is_node_local_driver(&self.driver.name)
    }

    /// The config-only network of the swarm whose settings these are.
    pub fn config_from_swarm(&self) -> Option<&str> {
        self.config_from.as_deref().filter(|_| !self.is_node_local())
    }

    pub fn is_encrypted(&self) -> bool {
        self.is_on(ENCRYPTED)
    }

    /// Returns whether each node has a bridge of its own for the network, so that only its own tasks reach each other.
    pub fn is_bridge(&self) -> bool {
        self.driver.name == "bridge"
    }

    pub fn has_multicast(&self) -> bool {
        self.is_on(MULTICAST) && !self.is_node_local()
    }

    fn is_on(&self, option: &str) -> bool {
        self.driver
            .options
            .get(option)
            .is_some_and(|value| !value.eq_ignore_ascii_case("false") && value != "0")
    }

    /// The options of other drivers than overlay have their own meaning.
    pub fn default_policy(&self) -> DefaultPolicy {
        let option = self.driver.options.get(POLICY_OPTION).filter(|_| !self.is_node_local());
        option.map_or(DefaultPolicy::Allow, |name| name.parse().unwrap_or(DefaultPolicy::Deny))
    }

    pub fn has_policy(&self) -> bool {
        self.default_policy() != DefaultPolicy::Allow
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IpamConfig {
    pub subnet: IpNet,
    /// Part of the subnet from which addresses are given out; none: all of it.
    pub range: Option<IpNet>,
    pub gateway: Option<IpAddr>,
    /// Addresses that are not given out, by name.
    pub reserved: BTreeMap<String, IpAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkState {
    pub driver: DriverState,
    pub subnets: Vec<Subnet>,
    /// Options that nodes need beside the state of the driver.
    pub options: BTreeMap<String, String>,
}

impl NetworkState {
    /// The VXLAN network identifier, if the network has one.
    pub fn vni(&self) -> Option<u32> {
        match self.driver {
            DriverState::Overlay { vni } => Some(vni),
            DriverState::NodeLocal => None,
        }
    }
}

/// The part of a network's state that only its driver needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriverState {
    /// The VXLAN network identifier has 24 bits (RFC 7348), and is unique in the swarm.
    Overlay { vni: u32 },
    /// Each node keeps the state of such a driver itself.
    NodeLocal,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subnet {
    pub net: IpNet,
    pub range: Option<IpNet>,
    pub gateway: IpAddr,
    pub reserved: BTreeMap<String, IpAddr>,
}

/// The attachment of a task or a node to a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attachment {
    pub network: NetworkId,
    /// One address for each subnet, with its prefix length.
    pub addresses: Vec<IpNet>,
    pub aliases: Vec<String>,
    pub options: BTreeMap<String, String>,
}
