//! Numbers the addresses of both families, and finds those that hosts may have. Pure.

use std::net::{IpAddr, Ipv6Addr};
use std::ops::RangeInclusive;

use ipnet::IpNet;

/// IPv4 addresses are numbered as their mapped IPv6 addresses.
pub fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(v4) => v4.to_ipv6_mapped().into(),
        IpAddr::V6(v6) => v6.into(),
    }
}

pub fn from_number(number: u128) -> IpAddr {
    Ipv6Addr::from(number).to_canonical()
}

/// The addresses within `range` that hosts of the subnet may have. A subnet of two addresses reserves none (RFC 3021, RFC 6164).
pub fn host_numbers(subnet: IpNet, range: Option<IpNet>) -> RangeInclusive<u128> {
    let ends = |net: IpNet| (number(net.network()), number(net.broadcast()));
    let ((mut first, mut last), (from, to)) = (ends(subnet), ends(range.unwrap_or(subnet)));
    if last - first > 1 {
        first += 1;
        last -= u128::from(subnet.addr().is_ipv4());
    }
    first.max(from)..=last.min(to)
}

pub fn is_host_address(subnet: IpNet, address: IpAddr) -> bool {
    subnet.contains(&address) && host_numbers(subnet, None).contains(&number(address))
}
