//! Builds ICMP echo requests (RFC 792, RFC 4443), and recognises the packets of one probe.
//!
//! Pure. A [`PacketFilter`] compares bytes at fixed offsets. The same comparisons run as a program in the kernel, so
//! that a busy device does not flood the probe with other packets. The offsets are fixed, since the packets have no IP
//! options.

use std::net::{IpAddr, SocketAddr};

use socket2::SockFilter;

pub const IPV4: usize = 20;
pub const IPV6: usize = 40;
const ICMP: usize = 8;
const UDP: usize = 8;
const VXLAN: usize = 8;
const ETHERNET: usize = 14;

const PROTOCOL_ICMP: u32 = 1;
const PROTOCOL_UDP: u32 = 17;
const PROTOCOL_ESP: u32 = 50;
const PROTOCOL_ICMPV6: u32 = 58;

/// Bytes of a packet that a capture keeps: enough for the headers of an IPv6 packet within another one.
pub const SNAP_BYTES: usize = 160;
/// The offset at which a filter program reads the index of the device: `SKF_AD_OFF + SKF_AD_IFINDEX` of linux/filter.h.
const DEVICE_INDEX: u32 = 0xffff_f000 + 8;

/// An echo request whose packet has so many bytes. Over IPv4 it starts with the IP header, which forbids fragments.
pub fn echo(to: IpAddr, token: u16, sequence: u16, bytes: usize) -> Vec<u8> {
    let mut icmp = vec![if to.is_ipv4() { 8 } else { 128 }, 0, 0, 0];
    icmp.extend(token.to_be_bytes());
    icmp.extend(sequence.to_be_bytes());
    let IpAddr::V4(to) = to else {
        icmp.resize(bytes.saturating_sub(IPV6).max(ICMP), 0);
        return icmp;
    };
    icmp.resize(bytes.saturating_sub(IPV4).max(ICMP), 0);
    let sum = ethernet::internet_checksum(&icmp);
    icmp[2..4].copy_from_slice(&sum.to_be_bytes());
    let length = u16::try_from(IPV4 + icmp.len()).unwrap_or(u16::MAX);
    // The kernel fills in the checksum and the source address.
    let mut packet = vec![0x45, 0];
    packet.extend(length.to_be_bytes());
    packet.extend([0, 0, 0x40, 0, 64, 1, 0, 0, 0, 0, 0, 0]);
    packet.extend(to.octets());
    packet.extend(icmp);
    packet
}

/// The sequence number of a received reply, if it has the token. Over IPv4, sockets return replies with their IP
/// header.
pub fn reply(received: &[u8], ipv6: bool, token: u16) -> Option<u16> {
    let (icmp, kind) = match ipv6 {
        true => (received, 129),
        false => (received.get(usize::from(received.first()? & 0x0f) * 4..)?, 0),
    };
    let [k, _, _, _, t0, t1, s0, s1, ..] = icmp else { return None };
    (*k == kind && u16::from_be_bytes([*t0, *t1]) == token).then(|| u16::from_be_bytes([*s0, *s1]))
}

/// The address to which a raw socket sends a request.
pub fn target(to: IpAddr) -> SocketAddr {
    (to, 0).into()
}

/// Compares some bytes of a packet with a value. The offset is from the start of the IP header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Comparison {
    offset: usize,
    /// The number of bytes: 1, 2 or 4.
    bytes: usize,
    mask: u32,
    value: u32,
}

/// Selects the packets of one probe at one point of their path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PacketFilter {
    comparisons: Vec<Comparison>,
    /// The offset of the echo's IP header. `None`: it is encrypted.
    inner: Option<usize>,
    ipv6: bool,
    /// Selects packets of the device with this index only.
    device: Option<u32>,
}

/// A packet that a filter has selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParsedPacket {
    /// `None`: the packet is encrypted.
    pub is_request: Option<bool>,
    /// Bytes of the innermost packet that is not encrypted.
    pub bytes: usize,
}

impl PacketFilter {
    /// Selects echo requests and replies with this token.
    pub fn echo(token: u16, ipv6: bool) -> Self {
        Self { comparisons: compare_echo(0, token, ipv6), inner: Some(0), ipv6, device: None }
    }

    /// Selects VXLAN packets (RFC 7348) that contain such echoes.
    pub fn vxlan(token: u16, ipv6: bool, outer: OuterPacket) -> Self {
        let header = outer.header();
        let mut comparisons = outer.compare(PROTOCOL_UDP);
        comparisons.push(Comparison {
            offset: header + 2,
            bytes: 2,
            mask: u32::MAX,
            value: outer.port.into(),
        });
        comparisons.push(Comparison {
            offset: header + UDP + 4,
            bytes: 4,
            mask: !0xff,
            value: outer.vni << 8,
        });
        let inner = header + UDP + VXLAN + ETHERNET;
        comparisons.extend(compare_echo(inner, token, ipv6));
        Self { comparisons, inner: Some(inner), ipv6, device: None }
    }

    /// Selects all packets of an IPsec association.
    pub fn esp(spi: u32, outer: OuterPacket) -> Self {
        let mut comparisons = outer.compare(PROTOCOL_ESP);
        comparisons.push(Comparison { offset: outer.header(), bytes: 4, mask: u32::MAX, value: spi });
        Self { comparisons, inner: None, ipv6: outer.ipv6, device: None }
    }

    /// Selects only packets of this device.
    pub fn on_device(self, device: u32) -> Self {
        Self { device: Some(device), ..self }
    }

    /// `None`: the filter does not select the packet.
    pub fn parse(&self, packet: &[u8]) -> Option<ParsedPacket> {
        let matches = |comparison: &Comparison| {
            let bytes = packet.get(comparison.offset..comparison.offset + comparison.bytes)?;
            let value = bytes.iter().fold(0, |value, byte| value << 8 | u32::from(*byte));
            (value & comparison.mask == comparison.value).then_some(())
        };
        self.comparisons.iter().try_for_each(matches)?;
        let start = self.inner.unwrap_or(0);
        let word = |at: usize| Some(usize::from(*packet.get(at)?) << 8 | usize::from(*packet.get(at + 1)?));
        let bytes = if self.ipv6 { word(start + 4)? + IPV6 } else { word(start + 2)? };
        let is_request = match self.inner {
            Some(inner) if self.ipv6 => Some(*packet.get(inner + IPV6)? == 128),
            Some(inner) => Some(*packet.get(inner + IPV4)? == 8),
            None => None,
        };
        Some(ParsedPacket { is_request, bytes })
    }

    /// The program for the kernel. A comparison that fails jumps to the last instruction, which drops the packet.
    pub fn program(&self) -> Vec<SockFilter> {
        const LOAD: [(usize, u16); 3] = [(1, 0x30), (2, 0x28), (4, 0x20)];
        const AND: u16 = 0x54;
        const EQUAL: u16 = 0x15;
        const RETURN: u16 = 0x06;
        let device = self.device.map(|index| [(0x20, DEVICE_INDEX), (EQUAL, index)]);
        let comparisons = self.comparisons.iter().flat_map(|comparison| {
            let load = LOAD.iter().find(|(bytes, _)| *bytes == comparison.bytes).map_or(0, |(_, code)| *code);
            let offset = u32::try_from(comparison.offset).unwrap_or(u32::MAX);
            [(load, offset), (AND, comparison.mask), (EQUAL, comparison.value)]
        });
        let steps: Vec<(u16, u32)> = device.into_iter().flatten().chain(comparisons).collect();
        let length = steps.len();
        let program = steps.iter().enumerate().map(|(i, (code, k))| {
            // The jump skips the other comparisons and the instruction that accepts.
            let fail = if *code == EQUAL { u8::try_from(length - i).unwrap_or(u8::MAX) } else { 0 };
            SockFilter::new(*code, 0, fail, *k)
        });
        let snap = u32::try_from(SNAP_BYTES).unwrap_or(u32::MAX);
        program.chain([SockFilter::new(RETURN, 0, 0, snap), SockFilter::new(RETURN, 0, 0, 0)]).collect()
    }
}

fn compare_echo(start: usize, token: u16, ipv6: bool) -> Vec<Comparison> {
    let (header, protocol) = if ipv6 { (IPV6, PROTOCOL_ICMPV6) } else { (IPV4, PROTOCOL_ICMP) };
    let mut comparisons = compare_ip(start, ipv6, protocol);
    comparisons.push(Comparison {
        offset: start + header + 4,
        bytes: 2,
        mask: u32::MAX,
        value: token.into(),
    });
    comparisons
}

fn compare_ip(start: usize, ipv6: bool, protocol: u32) -> Vec<Comparison> {
    let (mask, first, at) = if ipv6 { (0xf0, 0x60, 6) } else { (0xff, 0x45, 9) };
    vec![
        Comparison { offset: start, bytes: 1, mask, value: first },
        Comparison { offset: start + at, bytes: 1, mask: u32::MAX, value: protocol },
    ]
}

/// The properties of the outer packets of a VXLAN network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OuterPacket {
    pub ipv6: bool,
    pub port: u16,
    pub vni: u32,
}

impl OuterPacket {
    fn header(self) -> usize {
        if self.ipv6 { IPV6 } else { IPV4 }
    }

    fn compare(self, protocol: u32) -> Vec<Comparison> {
        compare_ip(0, self.ipv6, protocol)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: u16 = 0xbeef;
    const OUTER: OuterPacket = OuterPacket { ipv6: false, port: 4789, vni: 4097 };

    fn tunnelled(inner: &[u8], vni: u32) -> Vec<u8> {
        let mut packet = vec![0x45, 0, 0, 0, 0, 0, 0, 0, 64, 17, 0, 0, 192, 0, 2, 1, 192, 0, 2, 2];
        packet.extend([0xc0, 0, 0x12, 0xb5, 0, 0, 0, 0, 8, 0, 0, 0]);
        packet.extend((vni << 8).to_be_bytes());
        packet.extend([0; ETHERNET]);
        packet.extend(inner);
        packet
    }

    #[test]
    fn echo_requests_have_the_requested_length_and_a_valid_checksum() {
        let packet = echo("10.0.9.3".parse().unwrap(), TOKEN, 7, 84);
        assert_eq!((packet.len(), packet[6], &packet[16..20]), (84, 0x40, &[10, 0, 9, 3][..]));
        assert_eq!(ethernet::internet_checksum(&packet[IPV4..]), 0);
        assert_eq!(echo("fd00::3".parse().unwrap(), TOKEN, 7, 104).len(), 64);
    }

    #[test]
    fn only_replies_with_the_token_are_parsed() {
        let mut packet = echo("10.0.9.3".parse().unwrap(), TOKEN, 7, 84);
        assert_eq!(reply(&packet, false, TOKEN), None, "that is the request");
        packet[IPV4] = 0;
        assert_eq!(reply(&packet, false, TOKEN), Some(7));
        assert_eq!(reply(&packet, false, TOKEN + 1), None);
        assert_eq!(reply(&packet[..22], false, TOKEN), None);
        assert_eq!(reply(&[], false, TOKEN), None);
    }

    #[test]
    fn filters_match_packets_inside_and_outside_of_tunnels() {
        let packet = echo("10.0.9.3".parse().unwrap(), TOKEN, 7, 84);
        let passed = Some(ParsedPacket { is_request: Some(true), bytes: 84 });
        assert_eq!(PacketFilter::echo(TOKEN, false).parse(&packet), passed);
        assert_eq!(PacketFilter::echo(TOKEN + 1, false).parse(&packet), None);
        assert_eq!(PacketFilter::echo(TOKEN, true).parse(&packet), None);
        let pattern = PacketFilter::vxlan(TOKEN, false, OUTER);
        assert_eq!(pattern.parse(&tunnelled(&packet, 4097)), passed);
        assert_eq!(pattern.parse(&tunnelled(&packet, 4098)), None);
        assert_eq!(pattern.parse(&packet), None);
    }

    #[test]
    fn encrypted_packets_are_matched_by_spi() {
        let mut packet = vec![0x45, 0, 5, 0xdc, 0, 0, 0, 0, 64, 50, 0, 0, 192, 0, 2, 1, 192, 0, 2, 2];
        packet.extend([0, 0, 0x10, 1, 0, 0, 0, 1]);
        let passed = Some(ParsedPacket { is_request: None, bytes: 1500 });
        assert_eq!(PacketFilter::esp(0x1001, OUTER).parse(&packet), passed);
        assert_eq!(PacketFilter::esp(0x1002, OUTER).parse(&packet), None);
    }
}
