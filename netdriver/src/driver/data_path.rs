//! The host's table that keeps everybody but the nodes' VXLAN devices off the data path. Pure.
//!
//! VXLAN has no authentication, so both ends check. A node receives a network's packets only from the addresses of the
//! nodes on that network. And nothing but a VXLAN device sends from a node's address to the data-path port, although
//! tasks, containers and local users share that address.
//!
//! Neither check trusts a harmless payload. With UDP segmentation, one datagram becomes several after the last hook, and
//! virtual links carry it whole.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::kernel::address::{from_octets, octets};
use crate::kernel::nf_tables::{Elements, Value};
use crate::kernel::nft::OwnedTable;
use crate::set_table::SetTable;

pub const TABLE: SetTable = SetTable {
    table: OwnedTable { family: "inet", name: "swarmd_data_path" },
    chains: CHAINS,
    sets: &[PORTS, NETWORKS, SENDERS[0], SENDERS[1], NODES[0], NODES[1]],
};

const PORTS: &str = "ports";
const NETWORKS: &str = "networks";
/// These two are for IPv4 and for IPv6.
const SENDERS: [&str; 2] = ["ip_senders", "ip6_senders"];
const NODES: [&str; 2] = ["ip_nodes", "ip6_nodes"];

/// nft 1.0.2 cannot concatenate a raw payload, so `networks` copies the VNI (RFC 7348) into `meta priority`, which the next
/// veth pair resets. `tcp sequence` only names a type of that size.
///
/// Another program's VXLAN device may share the port. Its VNI passes once the device has sent a packet. So does any
/// datagram without a checksum, since that cannot be segmented.
///
/// In `postrouting`, a tunnel's packet still has its VXLAN device as input device. A client that is no node may happen to
/// use the data-path port as its source port, and gets its replies. `meta skuid` matches any local socket, even one that
/// sends from an address that the host does not have. The number is the driver's device group.
const CHAINS: &str = r#"    set ports { type inet_service; }
    map networks { typeof tcp sequence : meta priority; }
    set other_networks { typeof tcp sequence; flags dynamic; }
    set ip_senders { typeof ip saddr . meta priority; }
    set ip6_senders { typeof ip6 saddr . meta priority; }
    set ip_nodes { type ipv4_addr; }
    set ip6_nodes { type ipv6_addr; }
    chain sender {
        ip saddr . meta priority @ip_senders accept comment "MARK"
        ip6 saddr . meta priority @ip6_senders accept comment "MARK"
        counter drop comment "MARK"
    }
    chain arriving {
        iifgroup 0x7377726d iifname != "swarm_wg" counter drop comment "MARK"
        meta priority set @th,96,32 map @networks goto sender comment "MARK"
        @th,96,32 @other_networks accept comment "MARK"
        meta nfproto ipv4 udp checksum 0 accept comment "MARK"
        counter drop comment "MARK"
    }
    chain input {
        type filter hook input priority -250; policy accept;
        udp dport @ports goto arriving comment "MARK"
    }
    chain leaving {
        iifgroup 0x7377726d meta iifkind "vxlan" accept comment "MARK"
        meta iifkind "vxlan" add @other_networks { @th,96,32 } accept comment "MARK"
        ct direction reply ip daddr != @ip_nodes accept comment "MARK"
        ct direction reply ip6 daddr != @ip6_nodes accept comment "MARK"
        fib saddr type local counter drop comment "MARK"
        iifgroup 0x7377726d counter drop comment "MARK"
        meta skuid >= 0 counter drop comment "MARK"
    }
    chain postrouting {
        type filter hook postrouting priority 200; policy accept;
        udp dport @ports goto leaving comment "MARK"
    }
"#;

/// The networks by their VNIs.
pub type Tunnels = BTreeMap<u32, Tunnel>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tunnel {
    pub port: u16,
    /// The source addresses of the other nodes on the network.
    pub senders: BTreeSet<IpAddr>,
}

pub fn elements(tunnels: &Tunnels) -> Elements {
    let mut elements = Elements::new();
    for (vni, Tunnel { port, senders }) in tunnels {
        let number = vni.to_ne_bytes().to_vec();
        elements.insert((PORTS, port.to_be_bytes().into()), Value::None);
        // The header's last byte is reserved. The kernel drops a packet in which it is not zero.
        elements.insert((NETWORKS, (vni << 8).to_be_bytes().into()), Value::Data(number.clone()));

        for sender in senders {
            let index = usize::from(sender.is_ipv6());
            elements.insert((SENDERS[index], [octets(sender), number.clone()].concat()), Value::None);
            elements.insert((NODES[index], octets(sender)), Value::None);
        }
    }
    elements
}

/// Reads what [`elements`] has returned. The networks of a swarm share one port.
pub fn parse(elements: &Elements) -> Tunnels {
    let keys = |wanted| elements.keys().filter(move |(set, _)| *set == wanted).map(|(_, key)| key.as_slice());
    let Some(port) = keys(PORTS).find_map(|key| key.try_into().ok()).map(u16::from_be_bytes) else {
        return Tunnels::new();
    };

    let vnis = keys(NETWORKS).filter_map(|key| Some(u32::from_be_bytes(key.try_into().ok()?) >> 8));
    let mut tunnels = Tunnels::from_iter(vnis.map(|vni| (vni, Tunnel { port, senders: BTreeSet::new() })));
    for (address, vni) in SENDERS.into_iter().flat_map(keys).filter_map(<[u8]>::split_last_chunk) {
        if let Some(tunnel) = tunnels.get_mut(&u32::from_ne_bytes(*vni)) {
            tunnel.senders.extend(from_octets(address));
        }
    }
    tunnels
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::kernel::link::GROUP;
    use crate::name;

    #[test]
    fn the_rules_name_the_drivers_devices() {
        assert!(CHAINS.contains(&format!(r#"iifgroup {GROUP:#x} iifname != "{}""#, name::WIREGUARD)));
    }

    proptest! {
        #[test]
        fn a_new_process_reads_the_tunnels_back(
            port in any::<u16>(),
            senders in prop::collection::btree_map(1..1_u32 << 24, prop::collection::btree_set(any::<IpAddr>(), 0..4), 0..4),
        ) {
            let tunnels = Tunnels::from_iter(senders.into_iter().map(|(vni, senders)| (vni, Tunnel { port, senders })));
            prop_assert_eq!(parse(&elements(&tunnels)), tunnels);
        }
    }
}
