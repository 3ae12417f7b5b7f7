//! The device by which a host takes part in a macvlan network. Pure.
//!
//! The kernel passes no packet between a parent and its macvlan devices, but does between two of these. So the host gets one too,
//! with a route to each of its own sandboxes. It reaches all other machines of the subnet as before.

use std::net::IpAddr;

use ethernet::mac_for;
use ipnet::IpNet;

use crate::desired::{Desired, LocalNetwork, MacvlanMode};
use crate::kernel::state::{Link, LinkKind, Stacked, StackedKind};
use crate::kernel::sysctl::DeviceSysctl;
use crate::name;

const SYSCTLS: &[DeviceSysctl] = &[
    // The device answers for all IPv4 addresses of the host, but only to its sandboxes, and tells others of none but its own.
    DeviceSysctl::new("ipv4", "arp_filter", "1"),
    DeviceSysctl::new("ipv4", "arp_announce", "2"),
    DeviceSysctl::new("ipv6", "accept_ra", "0"),
    DeviceSysctl::new("ipv6", "disable_ipv6", "0"),
];

/// None if the host has no address on the network.
pub fn device(network: &LocalNetwork) -> Option<String> {
    (!network.host_addresses.is_empty()).then(|| name::host_macvlan(&network.id))
}

pub fn wanted(network: &LocalNetwork, desired: &Desired) -> Option<(String, Link)> {
    let (name, own) = (device(network)?, &network.host_addresses);
    let attachments = desired.sandboxes.values().flat_map(|sandbox| sandbox.local_attachments());
    let addresses =
        attachments.filter(|of| of.network.id == network.id).flat_map(|of| &of.addresses).map(IpNet::addr);
    let is_reached = |address: &IpAddr| {
        let is_in_subnet = network.subnets.iter().any(|subnet| subnet.net.contains(address));
        is_in_subnet && own.iter().any(|own| own.is_ipv4() == address.is_ipv4())
    };
    let kind = Stacked { parent: network.device()?, kind: StackedKind::Macvlan(MacvlanMode::Bridge) };
    let link = Link {
        mac: Some(mac_for(*own.first()?)),
        no_ipv6_autoconf: true,
        up: true,
        addresses: own.iter().copied().map(IpNet::from).collect(),
        routes: addresses.filter(is_reached).map(IpNet::from).collect(),
        sysctls: SYSCTLS,
        ..Link::new(LinkKind::Stacked(kind))
    };
    Some((name, link))
}
