//! Netlink messages for routes: `RTM_NEWROUTE`, `RTM_GETROUTE`.
//!
//! In a sandbox the driver adds default routes and the routes to the other subnets of its networks; the kernel derives
//! the others from addresses. On the host it adds only the routes to tasks with published ports, and to
//! sandboxes on macvlan networks.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteHeader, RouteMessage, RouteMetric, RouteProtocol, RouteScope,
    RouteType,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::RouteMessageBuilder;

use super::state::StaticRoute;

pub const MAIN_TABLE: u32 = 254;
const LOCAL_TABLE: u8 = 255;
/// The protocol by which the driver's routes on the host differ from the host's own: "S" in ASCII.
const HOST_PROTOCOL: u8 = 0x53;

/// A unicast route of the main table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    pub destination: IpNet,
    pub via: Option<IpAddr>,
    /// Index of the device. `None` for a route over several.
    pub index: Option<u32>,
}

/// Reads all routes of both families.
pub fn dump() -> RouteNetlinkMessage {
    RouteNetlinkMessage::GetRoute(RouteMessage::default())
}

/// Requests the route by which the kernel sends to an address, like `ip route get`.
pub fn resolve(to: IpAddr) -> RouteNetlinkMessage {
    RouteNetlinkMessage::GetRoute(lookup(to))
}

/// Like [`resolve`], for a packet with this source address. With the index of a device, the packet arrives there, and
/// the kernel also checks its reverse path.
pub fn resolve_from(from: IpAddr, to: IpAddr, arrival_device: Option<u32>) -> RouteNetlinkMessage {
    let mut message = lookup(to);
    message.header.source_prefix_length = message.header.destination_prefix_length;
    message.attributes.push(RouteAttribute::Source(from.into()));
    message.attributes.extend(arrival_device.map(RouteAttribute::Iif));
    RouteNetlinkMessage::GetRoute(message)
}

fn lookup(to: IpAddr) -> RouteMessage {
    let mut message = RouteMessage::default();
    message.header.address_family = if to.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    message.header.destination_prefix_length = if to.is_ipv4() { 32 } else { 128 };
    message.attributes.push(RouteAttribute::Destination(to.into()));
    message
}

/// The kernel's answer to [`resolve`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ResolvedRoute {
    pub index: Option<u32>,
    pub via: Option<IpAddr>,
    /// The source address of the packets.
    pub source: Option<IpAddr>,
    /// The MTU of the route, where that is less than the device's.
    pub mtu: Option<u32>,
    /// True if the address is the host's own.
    pub is_local: bool,
}

/// `None` for a destination to which the kernel refuses to send.
pub fn parse_resolved(message: &RouteNetlinkMessage) -> Option<ResolvedRoute> {
    let RouteNetlinkMessage::NewRoute(message) = message else { return None };
    let is_local = message.header.kind == RouteType::Local;
    if !is_local && message.header.kind != RouteType::Unicast {
        return None;
    }
    let mut route = ResolvedRoute { is_local, ..ResolvedRoute::default() };
    for attribute in &message.attributes {
        match attribute {
            RouteAttribute::Oif(index) => route.index = Some(*index),
            RouteAttribute::Gateway(address) => route.via = ip(address),
            RouteAttribute::PrefSource(address) => route.source = ip(address),
            RouteAttribute::Metrics(metrics) => {
                route.mtu = metrics.iter().find_map(|metric| match metric {
                    RouteMetric::Mtu(mtu) if *mtu > 0 => Some(*mtu),
                    _ => None,
                });
            }
            _ => {}
        }
    }
    Some(route)
}

pub fn add_default(index: u32, via: Ipv4Addr) -> RouteNetlinkMessage {
    let route = RouteMessageBuilder::<Ipv4Addr>::new().gateway(via).output_interface(index);
    RouteNetlinkMessage::NewRoute(route.build())
}

/// Adds a route without a gateway.
pub fn add_link_route(index: u32, destination: IpNet) -> RouteNetlinkMessage {
    RouteNetlinkMessage::NewRoute(link_route(index, destination))
}

fn link_route(index: u32, destination: IpNet) -> RouteMessage {
    match destination {
        IpNet::V4(net) => RouteMessageBuilder::<Ipv4Addr>::new()
            .destination_prefix(net.network(), net.prefix_len())
            .output_interface(index)
            .scope(RouteScope::Link)
            .build(),
        IpNet::V6(net) => RouteMessageBuilder::<Ipv6Addr>::new()
            .destination_prefix(net.network(), net.prefix_len())
            .output_interface(index)
            .build(),
    }
}

pub fn add_default_to_table(index: u32, via: IpAddr, table: u32) -> RouteNetlinkMessage {
    RouteNetlinkMessage::NewRoute(match via {
        IpAddr::V4(via) => RouteMessageBuilder::<Ipv4Addr>::new()
            .gateway(via)
            .output_interface(index)
            .table_id(table)
            .build(),
        IpAddr::V6(via) => RouteMessageBuilder::<Ipv6Addr>::new()
            .gateway(via)
            .output_interface(index)
            .table_id(table)
            .build(),
    })
}

/// Adds a route of a sandbox, or deletes it.
pub fn change(index: u32, route: &StaticRoute, is_wanted: bool) -> RouteNetlinkMessage {
    let mut message = link_route(index, route.destination);
    if let Some(via) = route.via {
        message.header.scope = RouteScope::Universe;
        message.attributes.push(RouteAttribute::Gateway(via.into()));
    }
    // The protocol of `ip route add`, which `ip route` does not print.
    message.header.protocol = RouteProtocol::Boot;
    if is_wanted {
        return RouteNetlinkMessage::NewRoute(message);
    }
    message.header.protocol = RouteProtocol::Unspec;
    RouteNetlinkMessage::DelRoute(message)
}

/// Adds a route of the host without a gateway. One to the loopback address lets packets for that arrive on the device.
pub fn add_host_route(index: u32, destination: IpNet) -> RouteNetlinkMessage {
    RouteNetlinkMessage::NewRoute(host_route(index, destination))
}

pub fn delete_host_route(index: u32, destination: IpNet) -> RouteNetlinkMessage {
    RouteNetlinkMessage::DelRoute(host_route(index, destination))
}

fn host_route(index: u32, destination: IpNet) -> RouteMessage {
    let mut route = link_route(index, destination);
    route.header.protocol = HOST_PROTOCOL.into();
    if destination.addr().is_loopback() {
        (route.header.kind, route.header.table) = (RouteType::Local, LOCAL_TABLE);
        // Each device needs a metric of its own, and the loopback device has the lowest.
        route.attributes.push(RouteAttribute::Priority(index.saturating_add(1024)));
    }
    route
}

/// `None` for routes that are not unicast, not in the main table, or added by [`add_host_route`].
pub fn parse(message: &RouteNetlinkMessage) -> Option<Route> {
    let (route, table, header) = parse_any(message)?;
    let is_own = header.protocol == RouteProtocol::from(HOST_PROTOCOL);
    (table == MAIN_TABLE && header.kind == RouteType::Unicast && !is_own).then_some(route)
}

/// `None` for routes that [`add_host_route`] has not added.
pub fn parse_host_route(message: &RouteNetlinkMessage) -> Option<Route> {
    let (route, _, header) = parse_any(message)?;
    (header.protocol == RouteProtocol::from(HOST_PROTOCOL)).then_some(route)
}

/// A default route of any table, with the number of the table.
pub fn parse_default(message: &RouteNetlinkMessage) -> Option<(Route, u32)> {
    let (route, table, _) = parse_any(message)?;
    (route.destination.prefix_len() == 0).then_some((route, table))
}

fn parse_any(message: &RouteNetlinkMessage) -> Option<(Route, u32, &RouteHeader)> {
    let RouteNetlinkMessage::NewRoute(message) = message else { return None };
    let header = &message.header;
    let length = header.destination_prefix_length;
    let (mut destination, mut via, mut index, mut table) = (None, None, None, u32::from(header.table));
    for attribute in &message.attributes {
        match attribute {
            RouteAttribute::Destination(address) => destination = ip(address),
            RouteAttribute::Gateway(address) => via = ip(address),
            RouteAttribute::Oif(oif) => index = Some(*oif),
            RouteAttribute::Table(number) => table = *number,
            _ => {}
        }
    }
    let destination = match header.address_family {
        AddressFamily::Inet => destination.unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
        AddressFamily::Inet6 => destination.unwrap_or(Ipv6Addr::UNSPECIFIED.into()),
        _ => return None,
    };
    Some((Route { destination: IpNet::new(destination, length).ok()?, via, index }, table, header))
}

fn ip(address: &RouteAddress) -> Option<IpAddr> {
    match address {
        RouteAddress::Inet(address) => Some((*address).into()),
        RouteAddress::Inet6(address) => Some((*address).into()),
        _ => None,
    }
}

impl Route {
    /// The gateway of an IPv4 default route, 0.0.0.0 if it has none; `None` for any other route.
    pub fn default_via(&self) -> Option<Ipv4Addr> {
        match (self.destination, self.via) {
            (IpNet::V4(net), via) if net == Ipv4Net::default() => match via {
                Some(IpAddr::V4(via)) => Some(via),
                _ => Some(Ipv4Addr::UNSPECIFIED),
            },
            _ => None,
        }
    }

    /// Returns whether the route says which part of the address space is in use: default, loopback, link-local and
    /// multicast routes, which every machine has, do not.
    pub fn is_specific(&self) -> bool {
        match self.destination {
            IpNet::V4(net) => {
                net != Ipv4Net::default() && !net.addr().is_loopback() && !net.addr().is_link_local()
            }
            IpNet::V6(net) => {
                let is_everywhere = net.addr().is_loopback() || net.addr().is_unicast_link_local();
                net != Ipv6Net::default() && !is_everywhere && !net.addr().is_multicast()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(message: RouteNetlinkMessage) -> Route {
        parse(&message).unwrap()
    }

    #[test]
    fn encoded_routes_are_parsed() {
        for text in ["10.0.9.0/24", "fd00:9::/64"] {
            let destination: IpNet = text.parse().unwrap();
            let route = Route { destination, via: None, index: Some(7) };
            assert_eq!(sent(add_link_route(7, destination)), route);
            assert!(route.is_specific() && route.default_via().is_none());
        }
        let default = sent(add_default(7, Ipv4Addr::new(172, 18, 0, 1)));
        assert_eq!(default.default_via(), Some(Ipv4Addr::new(172, 18, 0, 1)));
        assert!(!default.is_specific());
    }

    #[test]
    fn default_and_link_local_routes_are_not_specific() {
        for text in ["127.0.0.0/8", "169.254.0.0/16", "fe80::/64", "::1/128", "::/0", "ff00::/8"] {
            let route = Route { destination: text.parse().unwrap(), via: None, index: Some(1) };
            assert!(!route.is_specific(), "{text}");
        }
    }
}
