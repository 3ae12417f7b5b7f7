//! Netlink messages for neighbour tables and forwarding databases (FDB), which are of the same kinds: `RTM_NEWNEIGH`,
//! `RTM_DELNEIGH`, `RTM_GETNEIGH`.

use std::net::IpAddr;

use ethernet::Mac;
use netlink_packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};

use super::address::from_octets;

/// The MAC address of the default entry of a VXLAN device, which can have many VTEPs.
pub const FLOOD: Mac = Mac([0; 6]);

/// An entry of one of the three tables, with the index of its device.
#[derive(Debug, PartialEq, Eq)]
pub enum Entry {
    VxlanFdb {
        index: u32,
        mac: Mac,
        vtep: IpAddr,
    },
    /// A static entry of a bridge's FDB; `index` is that of the port.
    BridgeFdb {
        index: u32,
        mac: Mac,
    },
    /// A permanent neighbour.
    Neighbour {
        index: u32,
        address: IpAddr,
        mac: Mac,
    },
}

pub fn dump(family: AddressFamily) -> RouteNetlinkMessage {
    RouteNetlinkMessage::GetNeighbour(message(family, 0))
}

/// Reads one entry of a bridge's FDB. The reply says to which port it belongs.
pub fn get_bridge_fdb(index: u32, mac: Mac) -> RouteNetlinkMessage {
    let mut message = message(AddressFamily::Bridge, index);
    message.header.flags = NeighbourFlags::Controller;
    message.attributes.push(lladdr(mac));
    RouteNetlinkMessage::GetNeighbour(message)
}

/// Reads one neighbour, whether it is permanent or learned.
pub fn get_neighbour(index: u32, address: IpAddr) -> RouteNetlinkMessage {
    RouteNetlinkMessage::GetNeighbour(neighbour(index, address))
}

/// The outcome of ARP or neighbour discovery for one address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resolution {
    Resolved(Mac),
    Unanswered,
}

/// Reads the reply to [`get_neighbour`].
pub fn parse_resolution(message: &RouteNetlinkMessage) -> Option<Resolution> {
    let RouteNetlinkMessage::NewNeighbour(message) = message else { return None };
    if [NeighbourState::Incomplete, NeighbourState::Failed].contains(&message.header.state) {
        return Some(Resolution::Unanswered);
    }

    message.attributes.iter().find_map(|attribute| {
        let NeighbourAttribute::LinkLayerAddress(octets) = attribute else { return None };
        Some(Resolution::Resolved(Mac(octets.as_slice().try_into().ok()?)))
    })
}

pub fn replace_bridge_fdb(index: u32, mac: Mac) -> RouteNetlinkMessage {
    RouteNetlinkMessage::NewNeighbour(bridge_fdb(index, mac))
}

pub fn delete_bridge_fdb(index: u32, mac: Mac) -> RouteNetlinkMessage {
    RouteNetlinkMessage::DelNeighbour(bridge_fdb(index, mac))
}

pub fn replace_vxlan_fdb(index: u32, mac: Mac, vtep: IpAddr) -> RouteNetlinkMessage {
    RouteNetlinkMessage::NewNeighbour(vxlan_fdb(index, mac, vtep))
}

pub fn delete_vxlan_fdb(index: u32, mac: Mac, vtep: IpAddr) -> RouteNetlinkMessage {
    RouteNetlinkMessage::DelNeighbour(vxlan_fdb(index, mac, vtep))
}

pub fn replace_neighbour(index: u32, address: IpAddr, mac: Mac) -> RouteNetlinkMessage {
    let mut message = neighbour(index, address);
    message.header.state = NeighbourState::Permanent;
    message.attributes.push(lladdr(mac));
    RouteNetlinkMessage::NewNeighbour(message)
}

pub fn delete_neighbour(index: u32, address: IpAddr) -> RouteNetlinkMessage {
    RouteNetlinkMessage::DelNeighbour(neighbour(index, address))
}

fn bridge_fdb(index: u32, mac: Mac) -> NeighbourMessage {
    let mut message = message(AddressFamily::Bridge, index);
    message.header.flags = NeighbourFlags::Controller;
    // In a bridge's FDB, "permanent" is an address of the bridge itself and "no ARP" a static entry.
    message.header.state = NeighbourState::Noarp;
    message.attributes.push(lladdr(mac));
    message
}

fn vxlan_fdb(index: u32, mac: Mac, vtep: IpAddr) -> NeighbourMessage {
    let mut message = message(AddressFamily::Bridge, index);
    message.header.flags = NeighbourFlags::Own;
    message.header.state = NeighbourState::Permanent;
    message.attributes.push(lladdr(mac));
    message.attributes.push(destination(vtep));
    message
}

fn neighbour(index: u32, address: IpAddr) -> NeighbourMessage {
    let family = if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let mut message = message(family, index);
    message.attributes.push(destination(address));
    message
}

fn message(family: AddressFamily, index: u32) -> NeighbourMessage {
    let mut message = NeighbourMessage::default();
    message.header.family = family;
    message.header.ifindex = index;
    message
}

fn lladdr(mac: Mac) -> NeighbourAttribute {
    NeighbourAttribute::LinkLayerAddress(mac.0.to_vec())
}

fn destination(address: IpAddr) -> NeighbourAttribute {
    NeighbourAttribute::Destination(match address {
        IpAddr::V4(v4) => NeighbourAddress::Inet(v4),
        IpAddr::V6(v6) => NeighbourAddress::Inet6(v6),
    })
}

/// `None` for entries that this driver does not make, such as learned ones and a device's own address.
pub fn parse(message: &RouteNetlinkMessage) -> Option<Entry> {
    let RouteNetlinkMessage::NewNeighbour(message) = message else { return None };
    let index = message.header.ifindex;
    let (mut mac, mut target, mut is_bridge_port) = (None, None, false);
    for attribute in &message.attributes {
        match attribute {
            NeighbourAttribute::LinkLayerAddress(octets) => mac = octets.as_slice().try_into().ok().map(Mac),
            NeighbourAttribute::Destination(address) => target = parse_address(address),
            NeighbourAttribute::Controller(_) => is_bridge_port = true,
            _ => {}
        }
    }
    let (mac, state) = (mac?, message.header.state);
    match message.header.family {
        AddressFamily::Bridge if !is_bridge_port => Some(Entry::VxlanFdb { index, mac, vtep: target? }),
        AddressFamily::Bridge if state == NeighbourState::Noarp => Some(Entry::BridgeFdb { index, mac }),
        AddressFamily::Inet | AddressFamily::Inet6 if state == NeighbourState::Permanent => {
            Some(Entry::Neighbour { index, address: target?, mac })
        }
        _ => None,
    }
}

/// The message's family is that of a neighbour's address. That of a VTEP follows from the address's length.
fn parse_address(address: &NeighbourAddress) -> Option<IpAddr> {
    match address {
        NeighbourAddress::Inet(v4) => Some(IpAddr::V4(*v4)),
        NeighbourAddress::Inet6(v6) => Some(IpAddr::V6(*v6)),
        NeighbourAddress::Other(octets) => from_octets(octets),
        _ => None,
    }
}
