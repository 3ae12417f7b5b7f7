//! The table that keeps a host from routing for others after the driver has switched forwarding on. Pure.
//!
//! Forwarding is one switch for the whole host. Without this table, a machine on two networks would join them as soon as it
//! runs its first container.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::family::Family;
use crate::kernel::link::GROUP;
use crate::kernel::nft::OwnedTable;

pub const TABLE: OwnedTable = OwnedTable { family: "inet", name: "swarmd_forwarding" };

/// The beginnings of the names of bridges whose programs switch forwarding on themselves, and filter what passes: Docker,
/// Podman, libvirt, LXC and Incus. They find it on if they start after the driver, and must work all the same.
const SHARING_BRIDGES: [&str; 8] =
    ["docker", "br-", "podman", "cni-podman", "virbr", "lxcbr", "lxdbr", "incusbr"];

/// The families whose forwarding the driver has switched on, each with the devices that had forwarded before.
pub type SwitchedOn = BTreeMap<Family, Vec<String>>;

/// Returns whether the program of this device relies on forwarding, whoever has switched it on.
pub fn shares_forwarding(device: &str) -> bool {
    SHARING_BRIDGES.iter().any(|prefix| device.starts_with(prefix))
}

/// The chains of the table, with `MARK` for their comments; none if the host needs no table.
pub fn chains(switched_on: &SwitchedOn) -> Option<String> {
    let mut rules = Vec::new();
    // The driver's other kinds of devices are on networks of the host. Two comparisons cost a packet less than a set.
    for kind in ["veth", "bridge"] {
        rules.extend(
            ["iif", "oif"].map(|side| format!(r#"{side}group {GROUP} meta {side}kind "{kind}" accept"#)),
        );
    }
    for side in ["iif", "oif"] {
        rules.extend(SHARING_BRIDGES.map(|prefix| format!(r#"{side}name "{prefix}*" accept"#)));
    }
    // With br_netfilter, the chain also sees frames that only cross a bridge. A rule cannot compare two devices.
    rules.push(r#"meta iifkind "bridge" add @same_bridge { iifname . iifname }"#.to_owned());
    rules.push("iifname . oifname @same_bridge accept".to_owned());
    for (family, devices) in switched_on {
        let of_family = if *family == Family::V4 { "meta nfproto ipv4" } else { "meta nfproto ipv6" };
        rules.extend(devices.iter().map(|device| format!(r#"{of_family} iifname "{device}" accept"#)));
        rules.push(format!("{of_family} counter drop"));
    }
    let mut text = "    set same_bridge { type ifname . ifname; flags dynamic; }
    chain forward {
        type filter hook forward priority filter; policy accept;\n"
        .to_owned();
    for rule in rules {
        let _ = writeln!(text, r#"        {rule} comment "MARK""#);
    }
    (!switched_on.is_empty()).then(|| text + "    }\n")
}
