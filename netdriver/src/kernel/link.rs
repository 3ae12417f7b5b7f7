//! Netlink messages for devices: `RTM_NEWLINK`, `RTM_DELLINK`, `RTM_GETLINK`.

use std::net::IpAddr;
use std::os::fd::{AsRawFd, BorrowedFd};

use ethernet::Mac;
use netlink_packet_core::ParseableParametrized;
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::link::{
    AfSpecInet6, AfSpecUnspec, In6AddrGenMode, InfoBridgePort, InfoData, InfoKind, InfoPortData, InfoVeth,
    InfoVxlan, IpVlanMode, LinkAttribute, LinkExtentMask, LinkFlags, LinkInfo, LinkMessage, MacVlanMode,
};
use nix::libc::{IFLA_GROUP, IFLA_MASTER};
use rtnetlink::{
    LinkBridge, LinkBridgePort, LinkDummy, LinkIpVlan, LinkMacVlan, LinkMessageBuilder, LinkUnspec, LinkVeth,
    LinkVlan, LinkVxlan, LinkWireguard,
};

use super::netlink::attributes::find;
use super::netlink::blocking::Reply;
use super::state::{BridgePort, Link, LinkKind, StackedKind, Vxlan};
use crate::desired::{IpvlanMode, MacvlanMode};

/// The device group (`IFLA_GROUP`) by which this driver recognises the devices that it created: "swrm" in ASCII.
pub const GROUP: u32 = 0x7377_726d;

/// A device as read from a message, which names other devices by their index.
#[derive(Debug)]
pub struct ParsedLink {
    pub index: u32,
    pub name: String,
    /// Index of the other end of a veth pair, in that end's namespace.
    pub peer_index: Option<u32>,
    pub master_index: Option<u32>,
    /// This driver created the device: it is in [`GROUP`].
    pub is_ours: bool,
    /// The device is connected: a bridge has carrier while one of its ports has.
    pub has_carrier: bool,
    /// The kernel has acted on the carrier, so a bridge forwards the frames of such a port.
    pub is_running: bool,
    pub gso_ipv6_max_size: Option<u32>,
    /// The upper limit of the two GSO sizes.
    pub tso_max_size: Option<u32>,
    pub link: Link,
}

impl ParsedLink {
    /// Returns whether the kernel chooses the device for packets to other machines: it is neither the driver's own, nor
    /// the port of a bridge or a bond.
    pub fn leads_out(&self) -> bool {
        !self.is_ours && self.master_index.is_none() && self.link.kind != LinkKind::Loopback
    }
}

/// The other end of a new veth pair.
pub struct VethPeer<'a> {
    pub name: &'a str,
    pub link: &'a Link,
    pub namespace: BorrowedFd<'a>,
}

/// Reads one device.
pub fn get(name: &str) -> RouteNetlinkMessage {
    let mut message = LinkMessage::default();
    message.attributes = vec![LinkAttribute::IfName(name.to_owned()), without_statistics()];
    RouteNetlinkMessage::GetLink(message)
}

pub fn get_index(index: u32) -> RouteNetlinkMessage {
    let mut message = LinkMessage::default();
    message.header.index = index;
    message.attributes = vec![without_statistics()];
    RouteNetlinkMessage::GetLink(message)
}

pub fn dump() -> RouteNetlinkMessage {
    let mut message = LinkMessage::default();
    message.attributes = vec![without_statistics()];
    RouteNetlinkMessage::GetLink(message)
}

/// Statistics are the larger part of each reply.
fn without_statistics() -> LinkAttribute {
    LinkAttribute::ExtMask(vec![LinkExtentMask::SkipStats])
}

pub fn delete(index: u32) -> RouteNetlinkMessage {
    let mut message = LinkMessage::default();
    message.header.index = index;
    RouteNetlinkMessage::DelLink(message)
}

/// Deletes all devices that this driver created in a namespace. The kernel waits for a grace period, some 15 ms, once
/// for each request and not for each device.
pub fn delete_all() -> RouteNetlinkMessage {
    let mut message = LinkMessage::default();
    message.attributes = vec![LinkAttribute::Group(GROUP)];
    RouteNetlinkMessage::DelLink(message)
}

pub fn bridge(name: &str, link: &Link) -> RouteNetlinkMessage {
    // The network has no multicast querier. With snooping, the bridge would then drop neighbour solicitations.
    new_link(attributes(LinkBridge::new(name).mcast_snooping(false), link, None))
}

/// Creates a VXLAN device in `namespace`. Its UDP socket stays in the namespace of the request, which is the host's.
pub fn vxlan(
    name: &str,
    link: &Link,
    vxlan: &Vxlan,
    master: Option<u32>,
    namespace: BorrowedFd<'_>,
) -> RouteNetlinkMessage {
    let builder = LinkVxlan::new(name, vxlan.vni)
        .port(vxlan.port)
        .learning(vxlan.learning)
        .proxy(vxlan.proxy)
        // Over IPv4 the outer checksum is zero (RFC 7348 section 5): inner packets have their own, and it would cost
        // about 5 % of the throughput. Over IPv6 the kernel always computes it (RFC 8200 section 8.1).
        .udp_csum(false)
        .setns_by_fd(namespace.as_raw_fd());
    let builder = match vxlan.local {
        Some(IpAddr::V4(local)) => builder.local(local),
        Some(IpAddr::V6(local)) => builder.local6(local),
        None => builder,
    };
    new_link(attributes(builder, link, master))
}

/// Creates a veth pair with this end in the namespace of the request and the other end in that of `peer`.
pub fn veth(name: &str, link: &Link, master: Option<u32>, peer: &VethPeer<'_>) -> RouteNetlinkMessage {
    let builder = LinkMessageBuilder::<LinkUnspec>::new().name(peer.name);
    let other_end = attributes(builder.setns_by_fd(peer.namespace.as_raw_fd()), peer.link, None);
    let builder = LinkVeth::new(name, peer.name).set_info_data(InfoData::Veth(InfoVeth::Peer(other_end)));
    new_link(attributes(builder, link, master))
}

pub fn wireguard(name: &str, link: &Link) -> RouteNetlinkMessage {
    new_link(attributes(LinkWireguard::new(name), link, None))
}

pub fn dummy(name: &str, link: &Link) -> RouteNetlinkMessage {
    new_link(attributes(LinkDummy::new(name), link, None))
}

/// Creates a device on `parent`, which is in the namespace of the request. The device is there too, or in `namespace`.
pub fn stacked(
    name: &str,
    link: &Link,
    kind: StackedKind,
    parent: u32,
    namespace: Option<BorrowedFd<'_>>,
) -> RouteNetlinkMessage {
    let mut message = match kind {
        StackedKind::Vlan(id) => attributes(LinkVlan::new(name, parent, id), link, None),
        StackedKind::Macvlan(mode) => {
            let mode = match mode {
                MacvlanMode::Bridge => MacVlanMode::Bridge,
                MacvlanMode::Private => MacVlanMode::Private,
                MacvlanMode::Vepa => MacVlanMode::Vepa,
                MacvlanMode::Passthru => MacVlanMode::Passthrough,
            };
            attributes(LinkMacVlan::new(name, parent, mode), link, None)
        }
        StackedKind::Ipvlan(mode) => {
            let mode = match mode {
                IpvlanMode::L2 => IpVlanMode::L2,
                IpvlanMode::L3 => IpVlanMode::L3,
                IpvlanMode::L3s => IpVlanMode::L3S,
            };
            attributes(LinkIpVlan::new(name, parent, mode), link, None)
        }
    };
    message.attributes.extend(namespace.map(|namespace| LinkAttribute::NetNsFd(namespace.as_raw_fd())));
    new_link(message)
}

/// Moves a device of somebody else to another namespace and renames it. It stays out of the driver's group.
pub fn move_to(index: u32, namespace: BorrowedFd<'_>, name: &str, link: &Link) -> RouteNetlinkMessage {
    new_link(settings(existing(index).setns_by_fd(namespace.as_raw_fd()).name(name), link, None))
}

fn attributes<T>(builder: LinkMessageBuilder<T>, link: &Link, master: Option<u32>) -> LinkMessage {
    settings(builder.link_group(GROUP), link, master)
}

fn settings<T>(mut builder: LinkMessageBuilder<T>, link: &Link, master: Option<u32>) -> LinkMessage {
    if let Some(Mac(octets)) = link.mac {
        builder = builder.address(octets.to_vec());
    }
    if let Some(mtu) = link.mtu {
        builder = builder.mtu(mtu);
    }
    if let Some(master) = master {
        builder = builder.controller(master);
    }
    builder.build()
}

fn new_link(message: LinkMessage) -> RouteNetlinkMessage {
    RouteNetlinkMessage::NewLink(message)
}

fn existing(index: u32) -> LinkMessageBuilder<LinkUnspec> {
    LinkUnspec::new_with_index(index)
}

pub fn set_up(index: u32) -> RouteNetlinkMessage {
    new_link(existing(index).up().build())
}

/// The device must be down.
pub fn rename(index: u32, name: &str) -> RouteNetlinkMessage {
    new_link(existing(index).name(name).build())
}

pub fn set_master(index: u32, master: u32) -> RouteNetlinkMessage {
    new_link(existing(index).controller(master).build())
}

pub fn set_mac(index: u32, mac: Mac) -> RouteNetlinkMessage {
    new_link(existing(index).address(mac.0.to_vec()).build())
}

pub fn set_gso_max_size(index: u32, bytes: u32) -> RouteNetlinkMessage {
    let mut message = existing(index).build();
    message.attributes.extend([LinkAttribute::GsoMaxSize(bytes), LinkAttribute::GsoIpv4MaxSize(bytes)]);
    new_link(message)
}

pub fn set_mtu(index: u32, mtu: u32) -> RouteNetlinkMessage {
    new_link(existing(index).mtu(mtu).build())
}

pub fn set_alias(index: u32, alias: &str) -> RouteNetlinkMessage {
    new_link(existing(index).alias(alias).build())
}

pub fn set_bridge_port(index: u32, port: BridgePort) -> RouteNetlinkMessage {
    let builder = LinkBridgePort::new(index)
        .append_info_data(InfoBridgePort::Learning(port.learning))
        .append_info_data(InfoBridgePort::UnicastFlood(port.flood))
        .append_info_data(InfoBridgePort::Isolated(port.isolated))
        .append_info_data(InfoBridgePort::HairpinMode(port.hairpin));
    new_link(builder.build())
}

pub fn disable_ipv6_autoconf(index: u32) -> RouteNetlinkMessage {
    let mode = AfSpecUnspec::Inet6(vec![AfSpecInet6::AddrGenMode(In6AddrGenMode::None)]);
    new_link(existing(index).append_extra_attribute(LinkAttribute::AfSpecUnspec(vec![mode])).build())
}

/// Decodes a notification if its device [leads out](ParsedLink::leads_out). Decoding is slow, and each task's start causes
/// several notifications, so those are recognised first.
pub fn parse_egress_device(message: &Reply) -> Option<ParsedLink> {
    /// `struct ifinfomsg`.
    const HEADER_BYTES: usize = 16;
    let attribute = |kind| find(message.body.get(HEADER_BYTES..)?, &[kind]);
    if attribute(IFLA_MASTER).is_some() || attribute(IFLA_GROUP) == Some(&GROUP.to_ne_bytes()) {
        return None;
    }
    parse(&RouteNetlinkMessage::parse_with_param(message.body.as_slice(), message.kind).ok()?)
        .filter(ParsedLink::leads_out)
}

/// `None` for a message that is about something else than a device.
pub fn parse(message: &RouteNetlinkMessage) -> Option<ParsedLink> {
    let RouteNetlinkMessage::NewLink(message) = message else { return None };
    let mut link = Link::new(LinkKind::Other(String::new()));
    link.up = message.header.flags.contains(LinkFlags::Up);
    // A kernel without IPv6 sends no such attribute, and generates no addresses.
    link.no_ipv6_autoconf = true;
    let index = message.header.index;
    let (peer_index, master_index) = (None, None);
    let has_carrier = message.header.flags.contains(LinkFlags::LowerUp);
    let mut parsed = ParsedLink {
        index,
        name: String::new(),
        peer_index,
        master_index,
        is_ours: false,
        has_carrier,
        is_running: message.header.flags.contains(LinkFlags::Running),
        gso_ipv6_max_size: None,
        tso_max_size: None,
        link,
    };
    if message.header.flags.contains(LinkFlags::Loopback) {
        parsed.link.kind = LinkKind::Loopback;
    }
    for attribute in &message.attributes {
        read(attribute, &mut parsed);
    }
    (!parsed.name.is_empty()).then_some(parsed)
}

fn read(attribute: &LinkAttribute, parsed: &mut ParsedLink) {
    match attribute {
        LinkAttribute::IfName(name) => parsed.name.clone_from(name),
        LinkAttribute::Link(index) => parsed.peer_index = Some(*index),
        LinkAttribute::Controller(index) => parsed.master_index = Some(*index),
        LinkAttribute::Group(group) => parsed.is_ours = *group == GROUP,
        LinkAttribute::Mtu(mtu) => parsed.link.mtu = Some(*mtu),
        LinkAttribute::GsoIpv4MaxSize(bytes) => parsed.link.gso_max_size = Some(*bytes),
        LinkAttribute::GsoMaxSize(bytes) => parsed.gso_ipv6_max_size = Some(*bytes),
        LinkAttribute::TsoMaxSize(bytes) => parsed.tso_max_size = Some(*bytes),
        LinkAttribute::IfAlias(alias) => parsed.link.alias = Some(alias.clone()),
        LinkAttribute::Address(octets) => parsed.link.mac = octets.as_slice().try_into().ok().map(Mac),
        LinkAttribute::LinkInfo(infos) => infos.iter().for_each(|info| read_info(info, &mut parsed.link)),
        LinkAttribute::AfSpecUnspec(specs) => {
            let mode = specs.iter().find_map(addr_gen_mode);
            parsed.link.no_ipv6_autoconf = mode.is_none_or(|mode| mode == In6AddrGenMode::None);
        }
        _ => {}
    }
}

fn addr_gen_mode(spec: &AfSpecUnspec) -> Option<In6AddrGenMode> {
    let AfSpecUnspec::Inet6(attributes) = spec else { return None };
    attributes.iter().find_map(|attribute| match attribute {
        AfSpecInet6::AddrGenMode(mode) => Some(*mode),
        _ => None,
    })
}

fn read_info(info: &LinkInfo, link: &mut Link) {
    match info {
        LinkInfo::Kind(InfoKind::Bridge) => link.kind = LinkKind::Bridge,
        LinkInfo::Kind(InfoKind::Veth) => link.kind = LinkKind::Veth(None),
        LinkInfo::Kind(kind) => link.kind = LinkKind::Other(kind.to_string()),
        LinkInfo::Data(InfoData::Vxlan(data)) => link.kind = LinkKind::Vxlan(read_vxlan(data)),
        LinkInfo::PortData(InfoPortData::BridgePort(data)) => link.bridge_port = Some(read_port(data)),
        _ => {}
    }
}

fn read_vxlan(data: &[InfoVxlan]) -> Vxlan {
    let mut vxlan = Vxlan { vni: 0, port: 0, local: None, learning: false, proxy: false };
    for info in data {
        match info {
            InfoVxlan::Id(vni) => vxlan.vni = *vni,
            InfoVxlan::Port(port) => vxlan.port = *port,
            InfoVxlan::Local(local) => vxlan.local = Some((*local).into()),
            InfoVxlan::Local6(local) => vxlan.local = Some((*local).into()),
            InfoVxlan::Learning(on) => vxlan.learning = *on,
            InfoVxlan::Proxy(on) => vxlan.proxy = *on,
            _ => {}
        }
    }
    vxlan
}

fn read_port(data: &[InfoBridgePort]) -> BridgePort {
    let mut port = BridgePort::KERNEL_DEFAULT;
    for info in data {
        match info {
            InfoBridgePort::Learning(on) => port.learning = *on,
            InfoBridgePort::UnicastFlood(on) => port.flood = *on,
            InfoBridgePort::Isolated(on) => port.isolated = *on,
            InfoBridgePort::HairpinMode(on) => port.hairpin = *on,
            _ => {}
        }
    }
    port
}
