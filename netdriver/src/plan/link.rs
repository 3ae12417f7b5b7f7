//! Plans the changes to one existing device.

use std::net::IpAddr;

use ipnet::IpNet;

use super::action::{Action, LinkChange};
use crate::kernel::state::Link;
use crate::key::Netns;

/// Configures the device completely before it is set up.
pub(super) fn plan_link(netns: &Netns, name: &str, wanted: &Link, current: &Link) -> Vec<Action> {
    let mut changes = attributes(wanted, current);
    // A device of the host also loses addresses if another program switches IPv6 off on it.
    let has_lost_address = *netns == Netns::Host && !wanted.addresses.is_subset(&current.addresses);
    if (!current.up || has_lost_address) && !wanted.sysctls.is_empty() {
        changes.push(LinkChange::SetSysctls(wanted.sysctls));
    }
    changes.extend(addresses(netns, wanted, current));
    changes.extend(table_entries(wanted, current));
    if wanted.up && !current.up {
        changes.push(LinkChange::SetUp);
    }
    changes.into_iter().map(|change| Action::link(netns, name, change)).collect()
}

fn attributes(wanted: &Link, current: &Link) -> Vec<LinkChange> {
    let mut changes = Vec::new();
    if let Some(master) = difference(&wanted.master, &current.master) {
        changes.push(LinkChange::SetMaster(master));
    }
    if let Some(mac) = difference(&wanted.mac, &current.mac) {
        changes.push(LinkChange::SetMac(mac));
    }
    if let Some(mtu) = difference(&wanted.mtu, &current.mtu) {
        changes.push(LinkChange::SetMtu(mtu));
    }
    if let Some(bytes) = difference(&wanted.gso_max_size, &current.gso_max_size) {
        changes.push(LinkChange::SetGsoMaxSize(bytes));
    }
    if let Some(alias) = difference(&wanted.alias, &current.alias) {
        changes.push(LinkChange::SetAlias(alias));
    }
    if let Some(port) = difference(&wanted.bridge_port, &current.bridge_port) {
        changes.push(LinkChange::SetBridgePort(port));
    }
    if let (Some(wanted), Some(current)) = (wanted.checksum_offload, current.checksum_offload)
        && wanted != current
    {
        changes.push(LinkChange::SetChecksumOffload(wanted));
    }
    if wanted.no_ipv6_autoconf && !current.no_ipv6_autoconf {
        changes.push(LinkChange::DisableIpv6Autoconf);
    }
    changes
}

/// The wanted value, if there is one and it is not the current one.
fn difference<T: PartialEq + Clone>(wanted: &Option<T>, current: &Option<T>) -> Option<T> {
    wanted.clone().filter(|_| wanted != current)
}

/// New addresses come first, since a device loses its routes with its last IPv4 address.
fn addresses(netns: &Netns, wanted: &Link, current: &Link) -> Vec<LinkChange> {
    let added = wanted.addresses.difference(&current.addresses).copied().map(LinkChange::AddAddress);
    added.chain(surplus_addresses(netns, wanted, current).map(LinkChange::DeleteAddress)).collect()
}

/// The old addresses whose subnet overlaps a new one. They must go first: the kernel would delete the new one with them.
pub(super) fn addresses_in_the_way(netns: &Netns, wanted: &Link, current: &Link) -> Vec<IpNet> {
    let added = wanted.addresses.difference(&current.addresses);
    let overlaps = |old: &IpNet| added.clone().any(|new| new.contains(old) || old.contains(new));
    surplus_addresses(netns, wanted, current).filter(overlaps).collect()
}

/// None in a sandbox, where the task may have added addresses.
fn surplus_addresses<'a>(
    netns: &Netns,
    wanted: &'a Link,
    current: &'a Link,
) -> impl Iterator<Item = IpNet> + use<'a> {
    let is_sandbox = matches!(netns, Netns::Sandbox(_));
    current.addresses.difference(&wanted.addresses).copied().filter(move |_| !is_sandbox)
}

/// A MAC address that moves to another VTEP is replaced in one step, and so is an IP address that moves to another MAC
/// address.
fn table_entries(wanted: &Link, current: &Link) -> Vec<LinkChange> {
    let mut changes = Vec::new();
    let deleted = current.bridge_fdb.difference(&wanted.bridge_fdb);
    changes.extend(deleted.map(|mac| LinkChange::DeleteBridgeFdb(*mac)));
    let added = wanted.bridge_fdb.difference(&current.bridge_fdb);
    changes.extend(added.map(|mac| LinkChange::AddBridgeFdb(*mac)));

    let is_unwanted = |address: &&IpAddr| !wanted.neighbours.contains_key(address);
    let deleted = current.neighbours.keys().filter(is_unwanted);
    changes.extend(deleted.map(|address| LinkChange::DeleteNeighbour(*address)));
    let deleted = current.vxlan_fdb.iter().filter(|(mac, _)| !wanted.vxlan_fdb.contains_key(mac));
    changes.extend(deleted.map(|(mac, vtep)| LinkChange::DeleteVxlanFdb(*mac, *vtep)));

    let set = wanted.vxlan_fdb.iter().filter(|(mac, vtep)| current.vxlan_fdb.get(mac) != Some(vtep));
    changes.extend(set.map(|(mac, vtep)| LinkChange::SetVxlanFdb(*mac, *vtep)));
    let set = wanted.neighbours.iter().filter(|(address, mac)| current.neighbours.get(address) != Some(mac));
    changes.extend(set.map(|(address, mac)| LinkChange::SetNeighbour(*address, *mac)));
    changes.extend(current.flood_list.difference(&wanted.flood_list).copied().map(LinkChange::StopFlooding));
    changes.extend(wanted.flood_list.difference(&current.flood_list).copied().map(LinkChange::StartFlooding));
    changes
}
