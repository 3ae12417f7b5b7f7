//! The actions that a plan consists of, and their texts for the log.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use ethernet::Mac;
use ipnet::IpNet;

use crate::kernel::nft::Rules;
use crate::kernel::state::{BridgePort, DefaultRoute, GatewayRoute, Link, RoutingRule, StaticRoute};
use crate::kernel::sysctl::DeviceSysctl;
use crate::kernel::xfrm::{Association, AssociationId, Policy};
use crate::key::Netns;

/// One change to the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Action {
    pub netns: Netns,
    pub change: Change,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    CreateNamespace,
    RemoveNamespace,
    Link {
        name: String,
        change: LinkChange,
    },
    EnableForwarding,
    DisableForwarding,
    /// Writes the host's table of this name, or removes it.
    SetTable {
        name: &'static str,
        wanted: bool,
    },
    /// Creates or replaces the nftables table of the gateway or of an encrypted network.
    SetRules(Rules),
    RemoveRules,
    AddDefaultRoute(DefaultRoute),
    AddGatewayRoute(GatewayRoute),
    AddRoutingRule(RoutingRule),
    AddRoute(StaticRoute),
    DeleteRoute(StaticRoute),
    /// Moves an interface of a sandbox back to the host, where it is called `device`.
    ReturnDevice {
        name: String,
        device: String,
    },
    /// Changes so many elements in the sets of the host's table of this name.
    UpdateElements {
        name: &'static str,
        count: usize,
    },
    /// Adds exceptions to the nftables table of another program, which let the packets between tasks and the outside
    /// pass, or removes them.
    SetExceptions {
        table: String,
        wanted: bool,
    },
    /// Updates the table of service addresses, by so many operations in one transaction.
    UpdateServices(usize),
    /// Updates the tables of published ports, by so many changes.
    UpdatePorts(usize),
    /// Updates a table of flows and network policy, by so many changes.
    UpdatePolicy(usize),
    /// Deletes so many tracked connections to backends that are gone.
    DeleteConnections(usize),
    AddAssociation(Association),
    RemoveAssociation(AssociationId),
    /// Adds a policy or replaces it.
    SetPolicy(Policy),
    RemovePolicy(Policy),
    /// Sets the networks (VNI and UDP port) whose cleartext packets are dropped. Without any, the table is removed.
    SetEncryptionFilter(BTreeMap<u32, u16>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkChange {
    Delete,
    /// Creates the device with its kind, MAC address, MTU and master. For a veth pair, `peer` is the other end.
    Create {
        link: Box<Link>,
        peer: Option<Box<Link>>,
    },
    SetMaster(String),
    SetMac(Mac),
    SetMtu(u32),
    SetGsoMaxSize(u32),
    SetAlias(String),
    SetBridgePort(BridgePort),
    SetChecksumOffload(bool),
    DisableIpv6Autoconf,
    SetSysctls(&'static [DeviceSysctl]),
    AddAddress(IpNet),
    DeleteAddress(IpNet),
    AddBridgeFdb(Mac),
    DeleteBridgeFdb(Mac),
    /// Adds an entry or replaces it.
    SetVxlanFdb(Mac, IpAddr),
    DeleteVxlanFdb(Mac, IpAddr),
    StartFlooding(IpAddr),
    StopFlooding(IpAddr),
    /// Adds an entry or replaces it.
    SetNeighbour(IpAddr, Mac),
    DeleteNeighbour(IpAddr),
    SetUp,
    /// Adds a route without a gateway. The device must be up.
    AddRoute(IpNet),
    /// The same in the host's namespace, where the route is marked as the driver's.
    AddHostRoute(IpNet),
    DeleteHostRoute(IpNet),
}

impl Action {
    pub(crate) fn new(netns: &Netns, change: Change) -> Self {
        Self { netns: netns.clone(), change }
    }

    pub(crate) fn link(netns: &Netns, name: &str, change: LinkChange) -> Self {
        Self::new(netns, Change::Link { name: name.to_owned(), change })
    }

    /// Returns whether the action changes an entry of a VXLAN device's tables. Such entries depend on nothing but the
    /// device.
    pub(crate) fn is_table_entry(&self) -> bool {
        use LinkChange::{
            DeleteNeighbour, DeleteVxlanFdb, SetNeighbour, SetVxlanFdb, StartFlooding, StopFlooding,
        };
        let Change::Link { change, .. } = &self.change else { return false };
        matches!(
            change,
            SetVxlanFdb(..)
                | DeleteVxlanFdb(..)
                | SetNeighbour(..)
                | DeleteNeighbour(..)
                | StartFlooding(_)
                | StopFlooding(_)
        )
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.netns)?;
        match &self.change {
            Change::CreateNamespace => f.write_str("create namespace"),
            Change::RemoveNamespace => f.write_str("remove namespace"),
            Change::Link { name, change } => write!(f, "{name}: {change}"),
            Change::EnableForwarding => f.write_str("enable forwarding"),
            Change::DisableForwarding => f.write_str("disable forwarding"),
            Change::SetTable { name, wanted: true } => write!(f, "set nftables table {name}"),
            Change::SetTable { name, .. } => write!(f, "remove nftables table {name}"),
            Change::SetRules(_) => f.write_str("set nftables table"),
            Change::RemoveRules => f.write_str("remove nftables table"),
            Change::AddDefaultRoute(route) => {
                write!(f, "add default route via {} dev {}", route.via, route.link)
            }
            Change::AddGatewayRoute(GatewayRoute { table, via, link }) => {
                write!(f, "add default route via {via} dev {link} table {table}")
            }
            Change::AddRoutingRule(rule) => write!(f, "add routing rule for table {}", rule.table),
            Change::AddRoute(route) => write!(f, "add route {route}"),
            Change::DeleteRoute(route) => write!(f, "delete route {route}"),
            Change::ReturnDevice { name, device } => write!(f, "{name}: move to the host as {device}"),
            Change::UpdateElements { name, count } => {
                write!(f, "update nftables table {name}: {count} changes")
            }
            Change::UpdatePolicy(count) => write!(f, "update the network policy: {count} changes"),
            Change::UpdatePorts(count) => write!(f, "update published ports: {count} changes"),
            Change::SetExceptions { table, wanted: true } => {
                write!(f, "add exceptions to nftables table {table}")
            }
            Change::SetExceptions { table, .. } => write!(f, "remove exceptions from nftables table {table}"),
            Change::UpdateServices(count) => write!(f, "update service addresses: {count} operations"),
            Change::DeleteConnections(count) => {
                write!(f, "delete {count} tracked connections to backends that are gone")
            }
            Change::AddAssociation(association) => {
                write!(f, "add {} from {}, VNI {}", association.id, association.source, association.vni)
            }
            Change::RemoveAssociation(id) => write!(f, "remove {id}"),
            Change::SetPolicy(policy) => write!(f, "set {policy}"),
            Change::RemovePolicy(policy) => write!(f, "remove {policy}"),
            Change::SetEncryptionFilter(networks) => {
                write!(f, "drop cleartext packets of {} encrypted networks", networks.len())
            }
        }
    }
}

impl fmt::Display for LinkChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Delete => f.write_str("delete"),
            Self::Create { .. } => f.write_str("create"),
            Self::SetMaster(master) => write!(f, "set master {master}"),
            Self::SetMac(mac) => write!(f, "set MAC address {mac}"),
            Self::SetMtu(mtu) => write!(f, "set MTU {mtu}"),
            Self::SetGsoMaxSize(bytes) => write!(f, "set GSO size {bytes}"),
            Self::SetAlias(alias) => write!(f, "set alias {alias}"),
            Self::SetBridgePort(port) => write!(
                f,
                "set bridge port: learning {}, flood {}, isolated {}{}",
                port.learning,
                port.flood,
                port.isolated,
                if port.hairpin { ", hairpin" } else { "" }
            ),
            Self::SetChecksumOffload(on) => write!(f, "set checksum offload {on}"),
            Self::DisableIpv6Autoconf => f.write_str("disable IPv6 autoconfiguration"),
            Self::AddAddress(address) => write!(f, "add address {address}"),
            Self::DeleteAddress(address) => write!(f, "delete address {address}"),
            Self::AddBridgeFdb(mac) => write!(f, "add static entry {mac}"),
            Self::DeleteBridgeFdb(mac) => write!(f, "delete static entry {mac}"),
            Self::SetVxlanFdb(mac, vtep) => write!(f, "put {mac} dst {vtep} into the fdb"),
            Self::DeleteVxlanFdb(mac, vtep) => write!(f, "remove {mac} dst {vtep} from the fdb"),
            Self::SetNeighbour(address, mac) => write!(f, "put neighbour {address} lladdr {mac}"),
            Self::DeleteNeighbour(address) => write!(f, "remove neighbour {address}"),
            Self::DeleteHostRoute(destination) => write!(f, "delete route {destination}"),
            Self::StartFlooding(vtep) => write!(f, "add {vtep} to the flood list"),
            Self::StopFlooding(vtep) => write!(f, "remove {vtep} from the flood list"),
            Self::SetUp => f.write_str("set up"),
            Self::SetSysctls(_) => f.write_str("set kernel parameters"),
            Self::AddRoute(destination) | Self::AddHostRoute(destination) => {
                write!(f, "add route {destination}")
            }
        }
    }
}
