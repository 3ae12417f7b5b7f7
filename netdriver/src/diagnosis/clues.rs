//! Reads what can explain a lost probe outside of the driver's own devices: routes, neighbours, `rp_filter`, and the
//! packet filters of other programs.
//!
//! The manager decides which clue fits the place of the loss.
//!
//! Invariant: whatever cannot be read is reported as not observed.

use std::net::IpAddr;

use ethernet::Mac;
use netlink_packet_route::RouteNetlinkMessage;
use nix::errno::Errno;

use crate::driver::filter_match::{Packet, Protocol};
use crate::driver::filter_table::Hook;
use crate::host::filters::Firewall;
use crate::kernel::neigh::{self, Resolution};
use crate::kernel::{address, netns, route, sysctl};
use crate::namespaces::handle::NetnsHandle;

/// This node's observations of a lost probe.
#[derive(Debug, Clone, Copy)]
pub struct Loss {
    /// The index of the device on which the packets of the other node arrived.
    pub arrival_device: Option<u32>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Clues {
    pub task: TaskClues,
    pub host: HostClues,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskClues {
    /// The task's route to the other end, or the reason why there is none.
    pub route: Option<Result<Hop, String>>,
    /// The other end in the task's neighbour table.
    pub neighbour: Option<Mac>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostClues {
    /// The device that has this node's tunnel address.
    pub vtep_device: Option<String>,
    /// The next hop towards the other node, if it does not answer ARP or neighbour solicitations.
    pub silent_next_hop: Option<IpAddr>,
    /// The device on which a strict `rp_filter` rejects the packets of the other node.
    pub rp_filter_device: Option<String>,
    pub input_rule: Option<String>,
    pub output_rule: Option<String>,
}

/// The device by which a packet leaves, and its gateway.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hop {
    pub device: String,
    pub via: Option<IpAddr>,
    index: u32,
}

/// The outer packets between two nodes.
pub(super) struct Tunnel {
    pub local: IpAddr,
    pub remote: IpAddr,
    pub protocol: Protocol,
}

pub(super) async fn of_task(sandbox: &NetnsHandle, remote: IpAddr) -> TaskClues {
    let route = hop(sandbox, route::resolve(remote)).await;

    let mut neighbour = None;
    if let Some(Ok(hop)) = &route
        && let Some(Resolution::Resolved(mac)) = resolution(sandbox, hop.index, remote).await
    {
        neighbour = Some(mac);
    }
    TaskClues { route, neighbour }
}

pub(super) async fn of_host(
    host: &NetnsHandle,
    firewall: &Firewall,
    tunnel: &Tunnel,
    loss: Loss,
) -> HostClues {
    let Tunnel { local, remote, protocol } = *tunnel;
    let vtep_index = device_with(host, local).await;
    let outgoing = Packet { device: "", source: Some(local), destination: Some((remote, protocol)) };
    let mut clues = HostClues {
        vtep_device: device_name(host, vtep_index).await,
        silent_next_hop: silent_next_hop(host, tunnel).await,
        output_rule: dropping_rule(host, firewall, Hook::Output, &outgoing).await,
        ..HostClues::default()
    };

    // `rp_filter` also rejects ARP requests, and then no packet of the probe arrives.
    let arrival = loss.arrival_device.or(vtep_index);
    let (Some(index), Some(device)) = (arrival, device_name(host, arrival).await) else { return clues };

    let incoming = Packet { device: &device, source: Some(remote), destination: Some((local, protocol)) };
    clues.input_rule = dropping_rule(host, firewall, Hook::Input, &incoming).await;
    if fails_rp_filter(host, tunnel, index, device.clone()).await {
        clues.rp_filter_device = Some(device);
    }
    clues
}

/// An error is the kernel's reason for refusing the route.
async fn hop(namespace: &NetnsHandle, lookup: RouteNetlinkMessage) -> Option<Result<Hop, String>> {
    let replies = match namespace.netlink.get(lookup).await {
        Ok(replies) => replies,
        Err(error) => return error.errno().map(|errno| Err(errno.desc().to_owned())),
    };

    let route = replies.iter().find_map(route::parse_resolved)?;
    let device = device_name(namespace, route.index).await?;
    Some(Ok(Hop { device, via: route.via, index: route.index? }))
}

async fn resolution(namespace: &NetnsHandle, index: u32, address: IpAddr) -> Option<Resolution> {
    let replies = namespace.netlink.get(neigh::get_neighbour(index, address)).await.ok()?;
    replies.iter().find_map(neigh::parse_resolution)
}

async fn silent_next_hop(host: &NetnsHandle, tunnel: &Tunnel) -> Option<IpAddr> {
    let hop = hop(host, route::resolve_from(tunnel.local, tunnel.remote, None)).await?.ok()?;
    let address = hop.via.unwrap_or(tunnel.remote);
    (resolution(host, hop.index, address).await? == Resolution::Unanswered).then_some(address)
}

async fn device_with(host: &NetnsHandle, wanted: IpAddr) -> Option<u32> {
    let replies = host.netlink.dump(address::dump()).await.ok()?;
    replies.iter().filter_map(address::parse).find(|(_, net)| net.addr() == wanted).map(|(index, _)| index)
}

async fn device_name(namespace: &NetnsHandle, index: Option<u32>) -> Option<String> {
    namespace.name(index?).await.ok()?
}

async fn fails_rp_filter(host: &NetnsHandle, tunnel: &Tunnel, index: u32, device: String) -> bool {
    let verdict = host.netlink.get(route::resolve_from(tunnel.remote, tunnel.local, Some(index))).await;
    // The error depends on the kernel's version.
    let is_rejected = verdict.is_err_and(|error| matches!(error.errno(), Some(Errno::EXDEV | Errno::EINVAL)));
    if !is_rejected || tunnel.local.is_ipv6() {
        return false;
    }

    netns::run_in(host.file.as_ref(), move || sysctl::has_strict_rp_filter(&device)).await.unwrap_or(false)
}

async fn dropping_rule(
    host: &NetnsHandle,
    firewall: &Firewall,
    hook: Hook,
    packet: &Packet<'_>,
) -> Option<String> {
    let tables = firewall.host_filters(host.file.as_ref(), hook).await;
    tables.iter().find_map(|table| table.locate_drop(hook, packet))
}
