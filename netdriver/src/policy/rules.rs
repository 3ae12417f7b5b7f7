//! Builds the rules of a chain, in the syntax of `nft`.
//!
//! A bridge table sees both IP versions, but a rule that reads an address matches only one. Such a rule is a
//! function of the [`Family`], which prints as `ip` or `ip6`.

use crate::desired::{AllowedPorts, Transport};
use crate::family::Family;
use crate::probes::{ECHO_BYTES, IDENTIFIER};

pub const NEIGHBOUR_DISCOVERY: &str = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert }";

/// Rules in the order in which a packet meets them.
#[derive(Debug, Default)]
#[must_use]
pub struct RuleList(Vec<String>);

impl RuleList {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn rule(mut self, rule: impl Into<String>) -> Self {
        self.0.push(rule.into());
        self
    }

    /// Appends a rule for IPv4, and then one for IPv6.
    pub fn per_family(mut self, rule: impl Fn(Family) -> String) -> Self {
        self.0.extend(Family::ALL.map(rule));
        self
    }

    /// Gives `verdict` to packets for these ports, and to pings.
    pub fn ports(mut self, ports: &AllowedPorts, verdict: &str) -> Self {
        let ranges = match ports {
            AllowedPorts::All => return self.rule(verdict),
            AllowedPorts::Only(ranges) => ranges,
        };

        for transport in [Transport::Tcp, Transport::Udp, Transport::Sctp] {
            let list: Vec<String> = ranges
                .iter()
                .filter(|(protocol, ..)| *protocol == transport)
                .map(|&(_, first, last)| port_range(first, last))
                .collect();
            if !list.is_empty() {
                self = self.rule(format!("{} dport {{ {} }} {verdict}", transport.name(), list.join(", ")));
            }
        }
        self.pings(verdict).later_fragments(verdict)
    }

    pub fn pings(self, verdict: &str) -> Self {
        self.per_family(|family| match family {
            Family::V4 => format!("icmp type echo-request {verdict}"),
            Family::V6 => format!("icmpv6 type echo-request {verdict}"),
        })
    }

    /// Accepts the probes of nodes and their answers. They have no room for data.
    pub fn accept_probes(self) -> Self {
        let echoes = "type { echo-request, echo-reply }";
        self.per_family(|family| match family {
            Family::V4 => {
                format!("icmp {echoes} @th,32,16 {IDENTIFIER} ip length {} accept", 20 + ECHO_BYTES)
            }
            Family::V6 => format!("icmpv6 {echoes} @th,32,16 {IDENTIFIER} ip6 length {ECHO_BYTES} accept"),
        })
    }

    /// Only a packet's first fragment contains the ports. The others are useless without it, and may pass.
    pub fn later_fragments(self, verdict: &str) -> Self {
        self.per_family(|family| match family {
            Family::V4 => format!("ip frag-off & 0x1fff != 0 {verdict}"),
            Family::V6 => format!("frag frag-off != 0 {verdict}"),
        })
    }

    pub fn text(&self) -> String {
        self.0.join("\n")
    }
}

impl From<RuleList> for Vec<String> {
    fn from(rules: RuleList) -> Self {
        rules.0
    }
}

fn port_range(first: u16, last: u16) -> String {
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}
