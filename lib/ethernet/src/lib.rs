//! The parts of packets that both managers and nodes compute: MAC addresses from IP addresses, checksums, and tunnel addresses.

pub mod wireguard;

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

/// A 48-bit Ethernet address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Mac(pub [u8; 6]);

/// The MAC address of the endpoint with this IP address: `02:42:`, the prefix of Docker's local addresses, and the octets of
/// the IPv4 address, or the last four of the IPv6 address. They differ within a subnet of up to 2^32 endpoints.
pub fn mac_for(addr: impl Into<IpAddr>) -> Mac {
    let [a, b, c, d] = match addr.into() {
        IpAddr::V4(v4) => v4.octets(),
        IpAddr::V6(v6) => last_octets(v6),
    };
    Mac([0x02, 0x42, a, b, c, d])
}

/// The MAC address of an interface with these IP addresses. It follows from the first IPv4 address, or else from the first
/// address. All nodes must compute the same one, since each answers ARP requests for the interfaces of the others.
pub fn interface_mac(addresses: impl Iterator<Item = IpAddr> + Clone) -> Option<Mac> {
    addresses.clone().find(IpAddr::is_ipv4).or_else(|| addresses.clone().next()).map(mac_for)
}

fn last_octets(addr: Ipv6Addr) -> [u8; 4] {
    let [.., a, b, c, d] = addr.octets();
    [a, b, c, d]
}

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}

impl fmt::Debug for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The checksum of IP headers and ICMP messages (RFC 1071).
pub fn internet_checksum(bytes: &[u8]) -> u16 {
    let words =
        bytes.chunks(2).map(|pair| u32::from(pair[0]) << 8 | pair.get(1).map_or(0, |low| u32::from(*low)));
    let mut sum: u32 = words.sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follows_the_address() {
        let v4: IpAddr = "10.0.9.2".parse().unwrap();
        let v6: IpAddr = "fd00::a:2".parse().unwrap();
        assert_eq!(mac_for(v4).to_string(), "02:42:0a:00:09:02");
        assert_eq!(mac_for(v6).to_string(), "02:42:00:0a:00:02");
    }

    #[test]
    fn an_interface_follows_its_ipv4_address() {
        let addresses = ["fd00::2", "10.0.9.2", "10.0.9.3"].map(|addr| addr.parse::<IpAddr>().unwrap());
        assert_eq!(interface_mac(addresses.into_iter()), Some(mac_for(addresses[1])));
        assert_eq!(interface_mac(addresses[..1].iter().copied()), Some(mac_for(addresses[0])));
        assert_eq!(interface_mac(std::iter::empty()), None);
    }
}
