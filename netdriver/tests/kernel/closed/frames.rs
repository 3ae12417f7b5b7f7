//! Builds the VXLAN datagrams that a sender outside of a network would use.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ethernet::mac_for;

use crate::lab::addresses;

/// The target's endpoint number on each network, and its UDP port.
pub const TARGET: u16 = 10;
pub const PORT: u16 = 7000;
/// A host of the mesh, whose frames even the ingress network passes on.
const SOURCE_MAC: [u8; 6] = [0x02, 0x42, 169, 254, 192, 9];
const UDP: u8 = 17;

#[derive(Debug, Clone, Copy)]
pub enum Cast {
    Unicast,
    Broadcast,
    Multicast,
}

#[derive(Debug, Clone, Copy)]
pub struct Frame {
    pub vni: u8,
    pub cast: Cast,
    pub is_ipv6: bool,
}

impl Frame {
    pub fn all(vni: u8) -> impl Iterator<Item = Self> {
        let casts = [Cast::Unicast, Cast::Broadcast, Cast::Multicast].into_iter();
        casts.flat_map(move |cast| [false, true].map(|is_ipv6| Self { vni, cast, is_ipv6 }))
    }

    /// The frame delivers `text` to the target's port.
    pub fn in_vxlan(self, text: &str) -> Vec<u8> {
        let header = [8, 0, 0, 0, 0, 0, self.vni, 0];
        let mac = match self.cast {
            Cast::Unicast => mac_for(addresses(self.vni, TARGET)[0].addr()).0,
            Cast::Broadcast => [0xff; 6],
            Cast::Multicast => [0x33, 0x33, 0, 0, 0, 1],
        };

        let [source, destination] =
            [99, TARGET].map(|number| addresses(self.vni, number)[usize::from(self.is_ipv6)].addr());
        let packet = match (source, destination) {
            (IpAddr::V4(source), IpAddr::V4(destination)) => ipv4(source, destination, text),
            (IpAddr::V6(source), IpAddr::V6(destination)) => ipv6(source, destination, text),
            _ => unreachable!("both addresses are of one family"),
        };
        [&header[..], &mac, &SOURCE_MAC, &packet].concat()
    }
}

/// The EtherType and the packet.
fn ipv4(source: Ipv4Addr, destination: Ipv4Addr, text: &str) -> Vec<u8> {
    let length = length(28, text);
    let mut header =
        [&[0x45, 0][..], &length, &[0, 0, 0, 0, 64, UDP, 0, 0], &source.octets(), &destination.octets()]
            .concat();
    let sum = checksum(&header);
    header[10..12].copy_from_slice(&sum);
    [&[0x08, 0x00][..], &header, &udp([0, 0], text)].concat()
}

fn ipv6(source: Ipv6Addr, destination: Ipv6Addr, text: &str) -> Vec<u8> {
    let length = length(8, text);
    let ends = [source.octets(), destination.octets()].concat();
    let sum = checksum(&[&ends[..], &length, &[0, UDP], &udp([0, 0], text)].concat());
    [&[0x86, 0xdd, 0x60, 0, 0, 0][..], &length, &[UDP, 64], &ends, &udp(sum, text)].concat()
}

fn udp(checksum: [u8; 2], text: &str) -> Vec<u8> {
    [&PORT.to_be_bytes()[..], &PORT.to_be_bytes(), &length(8, text), &checksum, text.as_bytes()].concat()
}

fn length(header_bytes: usize, text: &str) -> [u8; 2] {
    u16::try_from(header_bytes + text.len()).unwrap().to_be_bytes()
}

/// RFC 1071. UDP sends zero as its other form.
fn checksum(bytes: &[u8]) -> [u8; 2] {
    let word = |pair: &[u8]| u64::from(u16::from_be_bytes([pair[0], pair.get(1).copied().unwrap_or(0)]));
    let sum: u64 = bytes.chunks(2).map(word).sum();
    (!u16::try_from(sum % 0xffff).unwrap()).to_be_bytes()
}
