//! The nftables tables that keep cleartext and foreign packets out of encrypted networks.
//!
//! An outgoing packet gets its network's mark, which leads it to the network's IPsec policies. The table [`MARKS`] does
//! this in the network's own namespace, where no other program removes rules. The other table is in the host's:
//!
//! - An outgoing packet that no policy encrypts gets the mark again, for kernels without `MARKS`. If it still has no
//!   association, it is dropped: nothing leaves in cleartext, even without any policy.
//! - An incoming packet must have come through an association of its own network.
//!
//! The rules read the VNI from the packet: the 24 bits at byte 12 from the start of the UDP header (RFC 7348). This
//! needs no module besides nf_tables. IPv6 packets come to the input hook in fragments, whose first one may be too
//! short to contain the VNI. Tunnels never fragment, so all fragments are dropped.

use std::collections::{BTreeMap, BTreeSet};

use crate::kernel::nft::OwnedTable;
use crate::kernel::xfrm::reqid;
use crate::name;

pub const TABLE: OwnedTable = OwnedTable { family: "inet", name: "swarmd_encryption" };
pub const MARKS: OwnedTable = OwnedTable { family: "bridge", name: "swarmd_encryption" };

/// The VNI and UDP port of each encrypted network.
pub type EncryptedNetworks = BTreeMap<u32, u16>;

/// The chain of [`MARKS`], with `MARK` for its comment. A VXLAN device chooses the route of a packet, and with it the
/// IPsec policy, by the mark of the frame.
pub fn marks(vni: u32) -> String {
    let (device, reqid) = (name::VXLAN, reqid(vni));
    format!(
        r#"    chain postrouting {{
        type filter hook postrouting priority 0; policy accept;
        oifname "{device}" meta mark set {reqid} comment "MARK"
    }}
"#
    )
}

/// The chains of [`TABLE`], with `MARK` for its comments.
pub fn chains(networks: &EncryptedNetworks) -> String {
    let per_network: String = networks.iter().map(|(vni, port)| network_chains(*vni, *port)).collect();
    per_network + &base_chains(networks)
}

/// The chains that judge one network's packets. A properly encrypted packet meets only the first rule.
///
/// Address translation after `leave` looks for the policy again, so the packet must have the mark by then.
fn network_chains(vni: u32, port: u16) -> String {
    let reqid = reqid(vni);
    format!(
        r#"    chain send_{vni}_{port} {{
        meta mark set {reqid}
    }}
    chain leave_{vni}_{port} {{
        rt ipsec exists meta mark set {reqid} accept
        counter drop comment "in cleartext"
    }}
    chain arrive_{vni}_{port} {{
        ipsec in reqid {reqid} accept
        meta ipsec missing counter drop comment "in cleartext"
        counter drop comment "of another network"
    }}
"#
    )
}

/// The chains that see all of the host's packets, and pass VXLAN packets to their network's chains.
///
/// `output` skips the lookup for a packet that [`MARKS`] has already led to its policy.
fn base_chains(networks: &EncryptedNetworks) -> String {
    let ports: BTreeSet<String> = networks.values().map(ToString::to_string).collect();
    let is_vxlan = format!("udp dport {{ {} }}", Vec::from_iter(ports).join(", "));

    let send = jump_by_vni(networks, "send");
    let leave = jump_by_vni(networks, "leave");
    let arrive = jump_by_vni(networks, "arrive");
    format!(
        r#"    chain output {{
        type route hook output priority mangle; policy accept;
        {is_vxlan} rt ipsec missing {send} comment "MARK"
    }}
    chain postrouting {{
        type filter hook postrouting priority raw; policy accept;
        {is_vxlan} {leave} comment "MARK"
    }}
    chain input {{
        type filter hook input priority raw; policy accept;
        exthdr frag exists {is_vxlan} counter drop comment "in fragments"
        {is_vxlan} {arrive} comment "MARK"
    }}
"#
    )
}

fn jump_by_vni(networks: &EncryptedNetworks, chain: &str) -> String {
    let jumps = networks.iter().map(|(vni, port)| format!("{vni} : jump {chain}_{vni}_{port}"));
    format!("@th,96,24 vmap {{ {} }}", Vec::from_iter(jumps).join(", "))
}

/// The networks of the table as `nft` prints it. They follow from the names of its chains.
pub fn parse_networks(listing: &str) -> EncryptedNetworks {
    let chains = listing.lines().filter_map(|line| line.trim().strip_prefix("chain arrive_"));
    let networks = chains.filter_map(|rest| rest.trim_end_matches(" {").split_once('_'));
    networks.filter_map(|(vni, port)| Some((vni.parse().ok()?, port.parse().ok()?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_are_parsed_from_the_names_of_chains() {
        let networks = EncryptedNetworks::from([(4097, 4789), (16_777_215, 4790)]);
        assert_eq!(parse_networks(&TABLE.with_chains(chains(&networks)).creation()), networks);
        assert!(parse_networks("table ip other {\n chain arrive_now {\n").is_empty());
    }
}
