//! Keeps tasks from the clouds' metadata services, which hand out the node's credentials and user data. Pure.
//!
//! The gateway drops packets for their addresses. A grant belongs to a sandbox's bridge port, since a task can forge its address.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::family::Family;
use crate::kernel::nft::OwnedTable;
use crate::set_table::SetTable;

pub const DEFAULT_ADDRESSES: [IpAddr; 12] = [
    // Most clouds.
    IpAddr::V4(Ipv4Addr::new(169, 254, 169, 254)),
    // AWS, and its credentials for containers.
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 2)),
    // Google.
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
    // Azure's platform address.
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    // Oracle.
    IpAddr::V4(Ipv4Addr::new(192, 0, 0, 192)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xc1, 0, 0, 0, 0, 0xa9fe, 0xa9fe)),
    // Linode.
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xa9fe, 0xa9fe, 0, 0, 0, 0, 1)),
    // Scaleway.
    IpAddr::V4(Ipv4Addr::new(169, 254, 42, 42)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0x42, 0, 0, 0, 0, 0, 0x42)),
    // Alibaba and Tencent.
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(169, 254, 0, 23)),
];

/// The table that marks the packets of sandboxes with a grant.
pub const GRANTS: SetTable = SetTable {
    table: OwnedTable { family: "bridge", name: "swarmd_metadata" },
    chains: r#"    set granted { type ifname; }
    chain input {
        type filter hook input priority 20; policy accept;
        iifname @granted meta mark set meta mark | 0x1000 comment "MARK"
    }
"#,
    sets: &[GRANTED],
};
pub const GRANTED: &str = "granted";
const LACKS_GRANT: &str = "meta mark & 0x1000 == 0";

/// The rules for the gateway's `forward` chain. Some clouds serve DNS and time at the same addresses.
pub fn rules(bridge: &str, family: Family, addresses: &[IpAddr]) -> Vec<String> {
    let of_family = addresses.iter().filter(|address| Family::of(address) == family);
    let list = Vec::from_iter(of_family.map(ToString::to_string)).join(", ");
    if list.is_empty() {
        return Vec::new();
    }

    let to_service = format!(r#"iifname "{bridge}" {family} daddr {{ {list} }} {LACKS_GRANT}"#);
    vec![
        format!("{to_service} tcp dport != 53 drop"),
        format!("{to_service} udp dport != {{ 53, 123 }} drop"),
    ]
}
