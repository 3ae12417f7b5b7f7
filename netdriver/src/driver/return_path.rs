//! The table that answers outside clients whose addresses are in a subnet of the driver's own devices. Pure.
//!
//! The host would route the replies of a published port to such a client into the bridge that has the subnet. So the connection
//! is marked when it arrives. Each of its replies has a stand-in for its destination while the host chooses the route, which
//! makes that the default route. This needs no routing rule that could be removed, and no copy of the host's routes that could
//! become stale.
//!
//! IPv6 needs no such table, since unique local subnets are random.

use std::net::Ipv4Addr;

use crate::kernel::link::GROUP;
use crate::kernel::nft::OwnedTable;

pub const TABLE: OwnedTable = OwnedTable { family: "ip", name: "swarmd_return_path" };

/// The IPv4 dummy address (RFC 7600), for which no host has a route of its own.
const STAND_IN: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 8);
/// The mark of these connections. Their first packet has it too, since the tables of published ports send on a copy of that.
const OVERLAPPING: u32 = GROUP;

/// The chains of the table, with `MARK` for their comments.
///
/// The container sees the host's address in place of the client's, since it may have the same subnet on one of its interfaces.
/// The chains that set the mark have the type `nat`, so that only the first packet of a connection passes them.
pub fn chains() -> String {
    let from_outside = format!(r#"ct state new iif != "lo" iifgroup != {GROUP}"#);
    let mark = format!("meta mark set {OVERLAPPING} ct mark set {OVERLAPPING}");
    let mark_copy = format!("meta mark {OVERLAPPING} ct mark set {OVERLAPPING}");
    format!(
        r#"    chain misrouted {{
        fib saddr oifname "swarm*" {mark} comment "MARK"
        fib saddr oifname "br-*" {mark} comment "MARK"
    }}
    chain arrive {{
        type nat hook prerouting priority -150; policy accept;
        {from_outside} fib saddr . iif oif missing fib daddr type local goto misrouted comment "MARK"
        {mark_copy} comment "MARK"
    }}
    chain output {{
        type nat hook output priority -150; policy accept;
        {mark_copy} comment "MARK"
    }}
    chain before_routing {{
        type filter hook prerouting priority -90; policy accept;
        ct mark {OVERLAPPING} ct direction reply iifgroup {GROUP} ip daddr set {STAND_IN} comment "MARK"
    }}
    chain after_routing {{
        type filter hook forward priority -400; policy accept;
        ip daddr {STAND_IN} ct mark {OVERLAPPING} ip daddr set ct original ip saddr comment "MARK"
    }}
    chain postrouting {{
        type nat hook postrouting priority 80; policy accept;
        ct mark {OVERLAPPING} oifgroup {GROUP} snat to ct original ip daddr comment "MARK"
    }}
"#
    )
}
