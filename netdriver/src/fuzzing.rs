//! The properties of the parsers for netlink replies. See `docs/internals/testing.md`. No socket is opened.
//!
//! The kernel describes an object by the same message that creates it, so the driver's requests serve as seeds.

use std::net::IpAddr;
use std::os::fd::AsFd as _;

use ethernet::Mac;
use fuzz_target::Target;
use netlink_packet_core::{
    NetlinkDeserializable, NetlinkHeader, NetlinkMessage, NetlinkPayload, NetlinkSerializable,
};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_xfrm::{UserSaInfoBuffer, XFRM_MSG_NEWPOLICY, XFRM_MSG_NEWSA, XfrmMessage};

use crate::esp::KeyMaterial;
use crate::kernel::neigh::{self, Entry};
use crate::kernel::netlink::attributes::{self, Attributes};
use crate::kernel::netlink::blocking::{self, HEADER_BYTES};
use crate::kernel::{address, link, route, xfrm};
use crate::{Association, AssociationId, Link, LinkKind, Vxlan};

pub const TARGETS: &[Target] = &[
    Target { name: "netlink-replies", seeds: || vec![route_seeds().concat()], check: replies },
    Target { name: "netlink-values", seeds: value_seeds, check: values },
    Target { name: "netlink-route", seeds: route_seeds, check: route_message },
    Target { name: "netlink-xfrm", seeds: xfrm_seeds, check: xfrm_message },
];

fn encode(message: impl NetlinkSerializable) -> Vec<u8> {
    let mut message = NetlinkMessage::new(NetlinkHeader::default(), NetlinkPayload::InnerMessage(message));
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    bytes
}

fn decode<M: NetlinkDeserializable>(bytes: &[u8]) -> Option<M> {
    match NetlinkMessage::deserialize(bytes).ok()?.payload {
        NetlinkPayload::InnerMessage(message) => Some(message),
        _ => None,
    }
}

/// The replies follow each other in the datagram, one that is cut short is left out, and only code 0 is success.
fn replies(input: &[u8]) -> Option<()> {
    let replies = blocking::parse(input);
    let mut end = 0_usize;
    for reply in &replies {
        let start = end.next_multiple_of(4) + HEADER_BYTES;
        end = start + reply.body.len();
        assert_eq!(reply.body, input[start..end]);
        assert_eq!(reply.result().is_ok(), reply.body.starts_with(&[0; 4]));
    }
    assert_eq!(blocking::parse(&input[..end.checked_sub(1)?]).len(), replies.len() - 1);
    Some(())
}

fn value_seeds() -> Vec<Vec<u8>> {
    let inner = Attributes::default().text(1, "name").be32(2, 7);
    vec![Attributes::default().nest(1, &inner).bytes(2, &[9]).as_bytes().into()]
}

/// Attributes are the same after they were encoded again.
fn values(input: &[u8]) -> Option<()> {
    let read: Vec<_> = attributes::read(input).collect();
    let (kind, value) = *read.first()?;
    assert_eq!(attributes::find(input, &[kind]), Some(value));
    let encoded = read.iter().fold(Attributes::default(), |list, (kind, value)| list.bytes(*kind, value));
    assert!(attributes::read(encoded.as_bytes()).eq(read));
    Some(())
}

fn addresses() -> [IpAddr; 2] {
    [[192, 0, 2, 1].into(), [0x2001, 0xdb8, 0, 0, 0, 0, 0, 1].into()]
}

fn route_seeds() -> Vec<Vec<u8>> {
    let (mac, device) = (Mac([2, 0, 0, 0, 0, 1]), Link::new(LinkKind::Bridge));
    let mut messages = vec![link::bridge("br0", &device), route::add_default(2, [192, 0, 2, 1].into())];
    for ip in addresses() {
        let vxlan = Vxlan { vni: 4097, port: 4789, local: Some(ip), learning: false, proxy: true };
        messages.extend([
            // Any descriptor can stand for the namespace, since the message is not sent.
            link::vxlan("vx0", &device, &vxlan, Some(1), std::io::stdin().as_fd()),
            address::add(2, ip.into()),
            route::add_link_route(2, ip.into()),
            neigh::replace_neighbour(2, ip, mac),
            neigh::replace_vxlan_fdb(2, mac, ip),
        ]);
    }
    messages.into_iter().map(encode).collect()
}

/// An object that was read is read again from the request that would create it.
fn route_message(input: &[u8]) -> Option<()> {
    let message: RouteNetlinkMessage = decode(input)?;
    let echo = |request| decode::<RouteNetlinkMessage>(&encode(request)).expect("requests are valid");
    // The library leaves a multicast address out of a request, and the driver assigns none.
    if let Some((index, net)) = address::parse(&message).filter(|(_, net)| !net.addr().is_multicast()) {
        assert_eq!(address::parse(&echo(address::add(index, net))), Some((index, net)));
    } else if let Some(read) = route::parse(&message) {
        assert_eq!(route::parse_resolved(&message).map(|resolved| resolved.via), Some(read.via));
        let again = route::parse(&echo(route::add_link_route(1, read.destination)));
        assert_eq!(again.map(|again| again.destination), Some(read.destination.trunc()));
    } else if let Some(entry) = neigh::parse(&message) {
        let request = match entry {
            Entry::VxlanFdb { index, mac, vtep } => neigh::replace_vxlan_fdb(index, mac, vtep),
            Entry::Neighbour { index, address, mac } => neigh::replace_neighbour(index, address, mac),
            // Only the kernel's message names the bridge.
            Entry::BridgeFdb { .. } => return Some(()),
        };
        assert_eq!(neigh::parse(&echo(request)), Some(entry));
    } else {
        assert!(!link::parse(&message)?.name.is_empty());
    }
    Some(())
}

fn xfrm_seeds() -> Vec<Vec<u8>> {
    let association = |ip| Association {
        id: AssociationId { destination: ip, spi: 256 },
        source: ip,
        vni: 4097,
        port: Some(4789),
        material: KeyMaterial::parse(&[7; crate::esp::MATERIAL_BYTES]),
    };
    addresses().map(|ip| encode(XfrmMessage::AddSa(xfrm::state(&association(ip))))).into()
}

/// An association that was read is read again from the request that would create it.
fn xfrm_message(input: &[u8]) -> Option<()> {
    // The library panics if a message is shorter than its fixed part. The kernel sends no such message.
    blocking::parse(input).first().filter(|reply| {
        matches!(reply.kind, XFRM_MSG_NEWSA | XFRM_MSG_NEWPOLICY)
            && reply.body.len() >= size_of::<UserSaInfoBuffer>()
    })?;
    let message: XfrmMessage = decode(input)?;
    let Some(association) = xfrm::parse_association(&message) else {
        return xfrm::parse_policy(&message).map(drop);
    };
    let request = decode(&encode(XfrmMessage::AddSa(xfrm::state(&association))));
    assert_eq!(request.as_ref().and_then(xfrm::parse_association), Some(association));
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }
}
