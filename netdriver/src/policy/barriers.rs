//! The filters that close a path while its nftables table is missing, and the host's tables that open them.
//!
//! Any program can flush nftables, but a flush leaves `tc` filters in place. A *barrier* is such a filter: it
//! drops the frames that no table has marked as checked.
//!
//! The host's tables repeat a few rules of the gateway and of published ports, so that they are safe to
//! restore first.

use std::collections::BTreeMap;

use ethernet::Mac;

use super::rules::{NEIGHBOUR_DISCOVERY, RuleList};
use super::table::{Contents, PolicyTable};
use crate::driver::device_filter::conditions::{Condition, refusing, requiring};
use crate::kernel::nft::OwnedTable;
use crate::kernel::tc::Place;
use crate::name;

pub const TABLE: &str = "swarmd_barriers";

/// The mark bit of a checked frame. Kubernetes, Calico, Cilium and Tailscale use other bits.
pub const CHECKED: u32 = 0x2000;

/// No device has this address, so the host ignores frames to it unless [`FromTasks`] accepts them.
pub const VIRTUAL_MAC: Mac = Mac([0x02, 0x45, 0, 0, 0, 1]);

const IS_CHECKED: Condition = Condition::has_mark(CHECKED);
const IS_FROM_MESH_HOST: Condition = Condition::source_mac_starts_with([0x02, 0x42, 169, 254]);

/// The role of a device that has a barrier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Barrier {
    /// A sandbox's port on an overlay's bridge.
    OverlayPort,
    /// A sandbox's port on the ingress network's bridge.
    MeshPort,
    NatBridge,
    /// The host's link to the ingress network.
    MeshLink,
    /// The host's link to a sandbox with ports in host mode.
    HostLink,
}

impl Barrier {
    /// The filter programs for the device with this index.
    pub fn filters(self, device: u32) -> impl Iterator<Item = (Place, Vec<u8>)> {
        let arriving = match self {
            Self::MeshPort => Some(refusing(IS_FROM_MESH_HOST)),
            Self::NatBridge => Some(requiring(&[IS_CHECKED])),
            Self::HostLink => Some(requiring(&[Condition::IS_FOR_OTHER_HOST, Condition::IS_ARP])),
            Self::OverlayPort | Self::MeshLink => None,
        };
        let leaving = match self {
            Self::OverlayPort | Self::MeshPort => requiring(&[IS_CHECKED]),
            Self::NatBridge | Self::MeshLink | Self::HostLink => requiring(&[IS_CHECKED, Condition::IS_ARP]),
        };

        let arriving = arriving.map(|program| (Place::ingress(device), program));
        arriving.into_iter().chain([(Place::egress(device), leaving)])
    }
}

/// Marks the packets that the host may send to tasks.
#[derive(Debug)]
pub struct ToTasks {
    pub nat_bridge: String,
}

impl PolicyTable for ToTasks {
    const TABLE: OwnedTable = OwnedTable { family: "inet", name: TABLE };
    const SETS: &[&str] = &[];

    fn contents(&self) -> Contents {
        let bridge = &self.nat_bridge;
        let links = name::inbound_links();
        let mut contents = Contents::default();

        // Over the links for published ports, tasks may only answer.
        let input = RuleList::new()
            .rule(format!(r#"iifname != "{links}" accept"#))
            .rule("ct state established,related accept")
            .rule(format!("{NEIGHBOUR_DISCOVERY} accept"))
            .rule("drop");
        contents.base_chain("input", "type filter hook input priority 10", input);

        // The host forwards a new connection to a task only through a published port.
        let forward = RuleList::new()
            .rule("ct state established,related accept")
            .rule(format!(r#"iifname "{links}" drop"#))
            .rule(format!(r#"oifname "{bridge}" drop"#))
            .rule("ct status dnat accept")
            .rule(format!(r#"oifname "{links}" drop"#));
        contents.base_chain("forward", "type filter hook forward priority 10", forward);

        // This chain runs after those in which other programs overwrite marks.
        let postrouting = RuleList::new()
            .rule(format!(r#"oifname "{links}" meta mark set meta mark | {CHECKED}"#))
            .rule(format!(r#"oifname "{bridge}" meta mark set meta mark | {CHECKED}"#));
        contents.base_chain("postrouting", "type filter hook postrouting priority 1000", postrouting);

        contents
    }
}

/// Accepts frames to [`VIRTUAL_MAC`] on the links for published ports.
#[derive(Debug)]
pub struct FromTasks {
    /// The names of the links, by their index.
    pub links: BTreeMap<u32, String>,
}

impl PolicyTable for FromTasks {
    const TABLE: OwnedTable = OwnedTable { family: "netdev", name: TABLE };
    const SETS: &[&str] = &[];

    fn contents(&self) -> Contents {
        let mut contents = Contents::default();
        for (index, link) in &self.links {
            let hook = format!(r#"type filter hook ingress device "{link}" priority 0"#);
            let rules = RuleList::new().rule(format!("ether daddr {VIRTUAL_MAC} meta pkttype set host"));
            contents.base_chain(&format!("link_{index}"), &hook, rules);
        }
        contents
    }
}
