//! The contents of a policy table, and the parts that the inbound and the egress table share.

use std::collections::BTreeMap;

use super::flows::FlowKind;
use crate::desired::{AllowedPorts, Transport};
use crate::family::Family;
use crate::kernel::nf_tables::Elements;
use crate::kernel::nft::Chain;
use crate::name::{self, DEVICE_NAME_MAX};

/// The options of a set whose elements count packets. Without a timeout of its own, it would be swept every second.
pub const COUNTING: &str = "flags dynamic,timeout; gc-interval 1h; counter;";

pub const NEIGHBOUR_DISCOVERY: &str = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert }";

#[derive(Debug, Default)]
pub struct Contents {
    /// The declarations of the sets, as `nft` reads them.
    pub sets: String,
    pub chains: BTreeMap<String, Chain>,
    pub elements: Elements,
}

/// Repeats each line that contains `IP` for both families. `IP` becomes the family's name, and `ADDRESS` its type of addresses.
fn lines(text: &str) -> impl Iterator<Item = String> {
    text.lines().map(str::trim).filter(|line| !line.is_empty()).flat_map(|line| {
        let families = [(Family::V4, "ipv4_addr"), (Family::V6, "ipv6_addr")]
            .into_iter()
            .take(1 + usize::from(line.contains("IP")));
        families.map(|(family, address)| line.replace("IP", family.name()).replace("ADDRESS", address))
    })
}

impl Contents {
    pub fn declare(&mut self, sets: &str) {
        self.sets.extend(lines(sets).map(|line| line + "\n"));
    }

    pub fn chain(&mut self, name: &str, rules: &str) {
        self.chains.entry(name.into()).or_insert_with(|| Chain { hook: None, rules: lines(rules).collect() });
    }

    pub fn base_chain(&mut self, name: &str, hook: &str, rules: &str) {
        self.chains.insert(name.into(), Chain { hook: Some(hook.into()), rules: lines(rules).collect() });
    }

    /// Returns the chain's name, which is the same for all users of the same rules.
    pub fn shared_chain(&mut self, rules: &str) -> String {
        let name = format!("allow_{}", name::secure_hash(rules));
        self.chain(&name, rules);
        name
    }

    /// Adds the chains `dropped` and `audited`, which count a packet by `source`. For a protocol without ports, the first two bytes
    /// stand in, because the next two of ICMP are a checksum.
    pub fn verdict_chains(&mut self, source: &str, source_type: &str, pass: &str) {
        for (kind, verdict) in [(FlowKind::Dropped, "drop"), (FlowKind::Audited, pass)] {
            let (name, key) = (kind.name(), format!("{source} . IP daddr . meta l4proto"));
            self.declare(&format!(
                "set IP_{name} {{ type {source_type} . ADDRESS . inet_proto . inet_service; {COUNTING} }}"
            ));
            let rules = format!(
                "meta l4proto {{ tcp, udp, sctp }} update @IP_{name} {{ {key} . th dport }} {verdict}
                 update @IP_{name} {{ {key} . th sport }}
                 {verdict}"
            );
            self.chain(name, &rules);
        }
    }
}

/// The rules that give packets to these ports the verdict `pass`.
/// A later fragment has no ports, and is useless without the first one.
pub fn accepting(ports: &AllowedPorts, pass: &str) -> String {
    let AllowedPorts::Only(ranges) = ports else { return format!("{pass}\n") };
    let of_transport = |transport: Transport| {
        let ranges = ranges.iter().filter(|(of, ..)| *of == transport);
        let list = Vec::from_iter(ranges.map(|(_, first, last)| {
            if first == last { first.to_string() } else { format!("{first}-{last}") }
        }));
        (!list.is_empty()).then(|| format!("{} dport {{ {} }} {pass}\n", transport.name(), list.join(", ")))
    };
    String::from_iter([Transport::Tcp, Transport::Udp, Transport::Sctp].into_iter().filter_map(of_transport))
        + &[
            "icmp type echo-request",
            "icmpv6 type echo-request",
            "ip frag-off & 0x1fff != 0",
            "frag frag-off != 0",
        ]
        .map(|packet| format!("{packet} {pass}\n"))
        .concat()
}

/// The name of a device as a part of an element's key.
pub fn device_key(name: &str) -> Vec<u8> {
    name.bytes().chain(std::iter::repeat(0)).take(DEVICE_NAME_MAX + 1).collect()
}
