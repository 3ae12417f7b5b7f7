//! The gateway's IPv6 side, on a host that has an IPv6 default route. Pure.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv6Net};

use super::Gateway;
use crate::driver::metadata;
use crate::family::Family;
use crate::kernel::nft::{self, OwnedTable};
use crate::kernel::route::MAIN_TABLE;
use crate::kernel::state::{GatewayRoute, Link};
use crate::kernel::sysctl::DeviceSysctl;

pub const TABLE: OwnedTable = OwnedTable { family: "inet", ..super::TABLE };
/// The same on all nodes, since it never leaves one.
pub const SUBNET: Ipv6Net = Ipv6Net::new_assert(Ipv6Addr::new(0xfd73, 0x7761, 0x726d, 1, 0, 0, 0, 0), 64);
/// The bridge has no address of the subnet, which the host's programs might choose as their source.
pub const ROUTER: IpNet = IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1), 64));
const SYSCTLS: [DeviceSysctl; 2] =
    [DeviceSysctl::new("ipv6", "accept_ra", "0"), DeviceSysctl::new("ipv6", "disable_ipv6", "0")];

/// The address of the sandbox that has `ipv4` on the bridge.
pub fn address(ipv4: Ipv4Addr) -> IpAddr {
    Ipv6Addr::from_bits(SUBNET.addr().to_bits() | u128::from(ipv4.to_bits())).into()
}

pub fn default_route(interface: &str) -> GatewayRoute {
    GatewayRoute { table: MAIN_TABLE, via: ROUTER.addr(), link: interface.to_owned() }
}

pub fn add_to_bridge(bridge: &mut Link) {
    bridge.addresses.insert(ROUTER);
    bridge.routes.insert(SUBNET.into());
    bridge.sysctls = &SYSCTLS;
}

pub fn chains(gateway: &Gateway<'_>, has_ipv4_route: bool) -> String {
    let bridge = gateway.bridge;
    let from_task = format!(r#"iifname "{bridge}" meta nfproto ipv6"#);
    let mut forward = vec![
        format!(r#"{from_task} oifname "{bridge}" drop"#),
        format!("{from_task} ip6 saddr != {SUBNET} drop"),
        format!(r#"oifname "{bridge}" meta nfproto ipv6 ct state invalid,new,untracked drop"#),
    ];
    forward.extend(metadata::rules(bridge, Family::V6, gateway.metadata));
    let masquerade = format!(r#"ip6 saddr {SUBNET} oifname != "{bridge}" masquerade"#);
    let mut chains = vec![
        nft::base_chain("forward", "filter hook forward priority filter", &forward),
        nft::base_chain("postrouting", "nat hook postrouting priority srcnat", &[masquerade]),
    ];
    if !has_ipv4_route {
        // Clients try IPv4 first, and the kernel's own errors are rate-limited.
        let unroutable = "meta nfproto ipv4 tcp flags syn fib daddr type unicast fib daddr oif missing";
        let reset = format!(r#"iifname "{bridge}" {unroutable} reject with tcp reset"#);
        chains.push(nft::base_chain("without_ipv4", "filter hook prerouting priority filter", &[reset]));
    }
    chains.concat()
}
