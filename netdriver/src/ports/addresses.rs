//! Finds the published ports for which the host has no address.

use std::io;
use std::net::IpAddr;

use ipnet::IpNet;
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::SockaddrStorage;

use super::served::ServedPorts;
use crate::desired::{Port, TakenPort};

/// The ports that are restricted to a subnet. A port of the mesh on a single address is meant for one host, and left out.
pub fn restricted(served: &ServedPorts) -> Vec<(Port, IpNet)> {
    let host_mode = served.host_mode.iter().flat_map(|(port, frontends)| {
        frontends.iter().filter_map(|frontend| Some((*port, frontend.restriction.host_ip?)))
    });
    let mesh = served.mesh.iter().filter_map(|(port, frontend)| Some((port, frontend.restriction.host_ip?)));
    host_mode.chain(mesh.filter(|(_, net)| net.prefix_len() < net.max_prefix_len())).collect()
}

/// Returns the `restricted` ports in whose subnet the namespace of the calling thread has no address.
pub fn lacking(restricted: Vec<(Port, IpNet)>) -> io::Result<Vec<TakenPort>> {
    let own: Vec<IpAddr> = getifaddrs()?.filter_map(|interface| ip_of(&interface.address?)).collect();
    let has_address = |net: &IpNet| net.addr().is_loopback() || own.iter().any(|own| net.contains(own));
    let lacking = restricted.into_iter().filter(|(_, net)| !has_address(net));
    let report = |(port, net)| TakenPort { port, address: None, program: None, missing_address: Some(net) };
    Ok(lacking.map(report).collect())
}

pub(super) fn ip_of(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip())))
}
