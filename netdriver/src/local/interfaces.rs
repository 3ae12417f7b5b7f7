//! The interfaces and routes of a sandbox on local networks. Pure.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use ethernet::Mac;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::desired::{IpvlanMode, LocalAttachment, LocalDriver, LocalInterfaces, Sandbox};
use crate::error::Error;
use crate::kernel::state::{
    BridgePort, KernelState, Link, LinkKind, LinkRef, NetnsState, Stacked, StackedKind, StaticRoute,
};
use crate::kernel::sysctl::DeviceSysctl;
use crate::key::{Netns, SandboxKey};
use crate::name;
use crate::plan::Change;

/// The address may have been that of another sandbox, whose MAC address the neighbours still know.
const ANNOUNCE: &[DeviceSysctl] =
    &[DeviceSysctl::new("ipv4", "arp_notify", "1"), DeviceSysctl::new("ipv6", "ndisc_notify", "1")];
/// As in Docker, an interface without an IPv6 address takes no part in IPv6, so no neighbour can reach it that way.
const ANNOUNCE_WITHOUT_IPV6: &[DeviceSysctl] =
    &[DeviceSysctl::new("ipv4", "arp_notify", "1"), DeviceSysctl::new("ipv6", "disable_ipv6", "1")];

pub fn validate(key: &SandboxKey, sandbox: &Sandbox, local: &LocalInterfaces) -> Result<(), Error> {
    let invalid =
        |field, value: &str, allowed| Err(Error::Invalid { field, value: value.to_owned(), allowed });
    if !local.is_of_task && (sandbox.ingress.is_some() || sandbox.outbound || !sandbox.host_ports.is_empty())
    {
        return invalid("sandbox", key.as_str(), "only a task has the gateway and the ports of the swarm");
    }
    let (mut networks, mut interfaces) = (BTreeSet::new(), BTreeSet::from([name::LOOPBACK]));
    let on_overlays =
        sandbox.attachments.iter().map(|of| local.overlays.get(&of.network).map_or("", String::as_str));
    let on_overlays = on_overlays.filter(|_| !local.is_of_task);
    for interface in local.attachments.iter().map(|of| of.interface.as_str()).chain(on_overlays) {
        if !name::is_device(interface) || !interfaces.insert(interface) {
            return invalid("interface", interface, "each needs a device name of its own, of 1 to 15 bytes");
        }
    }
    for LocalAttachment { network, ports, device, .. } in &local.attachments {
        if !networks.insert(&network.id) {
            return invalid("attachment", &network.name, "a sandbox attaches to a network once");
        }
        if !ports.is_empty() && (network.bridge().is_none() || network.internal) {
            return invalid(
                "network",
                &network.name,
                "ports are published only on bridges that are not internal",
            );
        }
        if device.is_some() != (network.driver == LocalDriver::Remote) {
            return invalid(
                "network",
                &network.name,
                "a plugin has to name a device, and other drivers none",
            );
        }
    }
    Ok(())
}

/// The sandbox without its routes, and its ports on the bridges of the host.
pub fn wanted(key: &SandboxKey, attachments: &[LocalAttachment], host_mtu: u32) -> KernelState {
    let (mut host, mut inside) = (NetnsState::default(), NetnsState::default());
    inside.links.insert(name::LOOPBACK.to_owned(), Link { up: true, ..Link::new(LinkKind::Loopback) });
    for attachment in attachments {
        inside.links.insert(attachment.interface.clone(), interface(key, attachment, host_mtu));
        host.links.extend(bridge_port(key, attachment, host_mtu));
    }
    KernelState::from([(Netns::Host, host), (Netns::Sandbox(key.clone()), inside)])
}

fn interface(key: &SandboxKey, attachment: &LocalAttachment, host_mtu: u32) -> Link {
    let network = &attachment.network;
    let stacked = |kind| LinkKind::Stacked(Stacked { parent: network.device().unwrap_or_default(), kind });
    let kind = match network.driver {
        LocalDriver::Bridge { .. } => {
            LinkKind::Veth(Some(LinkRef { netns: Netns::Host, name: name::local_port(key, &network.id) }))
        }
        LocalDriver::Macvlan { mode, .. } => stacked(StackedKind::Macvlan(mode)),
        LocalDriver::Ipvlan { mode, .. } => stacked(StackedKind::Ipvlan(mode)),
        LocalDriver::Remote => LinkKind::Moved(attachment.device.clone().unwrap_or_default()),
    };
    let mac = (!matches!(network.driver, LocalDriver::Ipvlan { .. })).then_some(attachment.mac);
    let mut addresses = BTreeSet::from_iter(attachment.addresses.iter().copied());
    let has_ipv6 = addresses.iter().any(|address| address.addr().is_ipv6());
    addresses.extend(mac.filter(|_| has_ipv6).map(link_local));
    Link {
        mac,
        mtu: network.device_mtu(host_mtu),
        // Such a device has no other end by which its network could be recognised.
        alias: matches!(kind, LinkKind::Stacked(_)).then(|| network.id.clone()),
        no_ipv6_autoconf: true,
        up: true,
        addresses,
        sysctls: if has_ipv6 { ANNOUNCE } else { ANNOUNCE_WITHOUT_IPV6 },
        ..Link::new(kind)
    }
}

/// The address that the kernel would generate (RFC 4291 appendix A).
fn link_local(Mac([a, b, c, d, e, f]): Mac) -> IpNet {
    let address = Ipv6Addr::from([0xfe, 0x80, 0, 0, 0, 0, 0, 0, a ^ 2, b, c, 0xff, 0xfe, d, e, f]);
    Ipv6Net::new_assert(address, 64).into()
}

fn bridge_port(key: &SandboxKey, attachment: &LocalAttachment, host_mtu: u32) -> Option<(String, Link)> {
    let network = &attachment.network;
    let LocalDriver::Bridge { device, icc, .. } = &network.driver else { return None };
    let peer = LinkRef { netns: Netns::Sandbox(key.clone()), name: attachment.interface.clone() };
    // With br_netfilter, a sandbox's packets for its own published port are bridged back to it.
    let hairpin = !attachment.ports.is_empty();
    let port = Link {
        mtu: network.device_mtu(host_mtu),
        alias: Some(key.to_string()),
        master: Some(device.clone()),
        bridge_port: Some(BridgePort { isolated: !icc, hairpin, ..BridgePort::KERNEL_DEFAULT }),
        no_ipv6_autoconf: true,
        up: true,
        ..Link::new(LinkKind::Veth(Some(peer)))
    };
    Some((name::local_port(key, &network.id), port))
}

/// The interfaces that are devices of plugins. They are not in the driver's group, so they are found only by their names.
pub fn moved(attachments: &[LocalAttachment]) -> Vec<&str> {
    attachments.iter().filter(|of| of.device.is_some()).map(|of| of.interface.as_str()).collect()
}

/// The addresses from which packets over the default routes of these attachments come.
pub fn default_sources(attachments: &[LocalAttachment]) -> impl Iterator<Item = IpAddr> {
    attachments.iter().flat_map(|of| {
        let has_route = |address: &IpAddr| of.gateways.iter().any(|via| via.is_ipv4() == address.is_ipv4());
        of.addresses.iter().map(IpNet::addr).filter(has_route)
    })
}

/// Gives the interfaces that were found their wanted kind, where the kernel does not report all of it. `before` are the
/// sandbox's earlier attachments, as far as they are known.
pub fn recognise(
    key: &SandboxKey,
    wanted: &KernelState,
    before: &[LocalAttachment],
    found: &mut KernelState,
) {
    let own = Netns::Sandbox(key.clone());
    let (Some(wanted), Some(found)) = (wanted.get(&own), found.get_mut(&own)) else { return };
    for (name, link) in &mut found.links {
        let Some(wanted) = wanted.links.get(name) else { continue };
        let is_same = match &wanted.kind {
            LinkKind::Stacked(_) => link.kind.name() == wanted.kind.name() && link.alias == wanted.alias,
            LinkKind::Moved(_) => !before.iter().any(|of| of.interface == *name && of.device.is_none()),
            _ => false,
        };
        if is_same {
            link.kind = wanted.kind.clone();
        }
    }
}

/// The routes without a gateway come first, since the gateways of the others may be behind them.
fn wanted_routes(attachments: &[LocalAttachment]) -> Vec<StaticRoute> {
    let mut routes = Vec::new();
    for attachment in attachments {
        let link = &attachment.interface;
        let further = attachment.routes.iter().map(|(destination, via)| (destination.trunc(), *via));
        let all =
            further.chain(attachment.gateways.iter().map(|gateway| default_route(attachment, *gateway)));
        routes.extend(all.map(|(destination, via)| StaticRoute { destination, via, link: link.clone() }));
    }
    routes.sort_by_key(|route| route.via.is_some());
    routes
}

fn default_route(attachment: &LocalAttachment, gateway: IpAddr) -> (IpNet, Option<IpAddr>) {
    let everywhere = if gateway.is_ipv4() { Ipv4Net::default().into() } else { Ipv6Net::default().into() };
    let is_routed = matches!(
        attachment.network.driver,
        LocalDriver::Ipvlan { mode: IpvlanMode::L3 | IpvlanMode::L3s, .. }
    );
    (everywhere, Some(gateway).filter(|gateway| !is_routed && !gateway.is_unspecified()))
}

/// Moves default routes from one network to another, and adds missing routes. Those that the container has set up itself
/// stay, and none is added for their destinations. `before` are the sandbox's earlier attachments, as far as they are known.
pub fn plan_routes(
    attachments: &[LocalAttachment],
    before: &[LocalAttachment],
    found: Vec<StaticRoute>,
) -> Vec<Change> {
    let wanted = wanted_routes(attachments);
    let is_over_gateway = |route: &StaticRoute| {
        attachments.iter().chain(before).filter(|of| of.interface == route.link).any(|of| {
            let mut gateways = of.network.subnets.iter().map(|subnet| &subnet.gateway).chain(&of.gateways);
            gateways.any(|gateway| default_route(of, *gateway) == (route.destination, route.via))
        })
    };
    let (obsolete, kept): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|route| is_over_gateway(route) && !wanted.contains(route));
    let reached: BTreeSet<IpNet> = kept.iter().map(|route| route.destination).collect();
    let missing = wanted.into_iter().filter(|route| !reached.contains(&route.destination));
    obsolete.into_iter().map(Change::DeleteRoute).chain(missing.map(Change::AddRoute)).collect()
}
