//! The host's table that limits what sandboxes reach through the NAT bridge, including the host itself.
//!
//! The map `restricted` leads from a bridge port to a chain of allowed destinations, and each destination to
//! a chain of allowed ports. A sandbox that is not in the map may reach everything.

use std::collections::BTreeMap;
use std::sync::Arc;

use ipnet::IpNet;

use super::barriers::CHECKED;
use super::recorder::{self, SourceKey};
use super::rules::{NEIGHBOUR_DISCOVERY, RuleList};
use super::table::{Contents, Coverage, PolicyTable, device_key, shared_chain_name};
use crate::desired::{AllowedPorts, Egress};
use crate::family::Family;
use crate::kernel::nf_tables::Value;
use crate::kernel::nft::OwnedTable;
use crate::key::SandboxKey;
use crate::name::{self, GATEWAY_PORT_PREFIX};

/// The sandboxes that have egress rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Restricted {
    pub sandboxes: BTreeMap<SandboxKey, Arc<Egress>>,
    pub coverage: Coverage,
}

impl PolicyTable for Restricted {
    const TABLE: OwnedTable = OwnedTable { family: "bridge", name: "swarmd_egress" };
    const SETS: &[&str] = &["restricted"];

    fn contents(&self) -> Contents {
        let mut contents = Contents::default();
        contents.declare("map restricted { type ifname : verdict; }");
        recorder::add_violations(&mut contents, SourceKey::BridgePort, "accept");

        let input = RuleList::new().rule(format!(
            r#"iifname "{GATEWAY_PORT_PREFIX}*" meta mark set meta mark | {CHECKED} iifname vmap @restricted"#
        ));
        contents.base_chain("input", "type filter hook input priority 10", input);

        for (sandbox, egress) in &self.sandboxes {
            let port = device_key(&name::gateway_port(sandbox));
            let chain = add_destinations_chain(&mut contents, egress);
            contents.elements.insert(("restricted", port), Value::GoTo(chain));
        }
        contents
    }

    fn coverage(&self) -> Coverage {
        self.coverage
    }
}

/// Returns the chain's name. Destinations with the same ports share one lookup.
fn add_destinations_chain(contents: &mut Contents, egress: &Egress) -> String {
    let mut rules = RuleList::new();
    for (ports, subnets) in &egress.allowed {
        let ports_chain = add_ports_chain(contents, ports);
        let subnets = IpNet::aggregate(subnets);

        for ip in Family::ALL {
            let of_family = subnets.iter().filter(|subnet| Family::of(&subnet.addr()) == ip);
            let list: Vec<String> = of_family.map(ToString::to_string).collect();
            if !list.is_empty() {
                rules = rules.rule(format!("{ip} daddr {{ {} }} jump {ports_chain}", list.join(", ")));
            }
        }
    }

    let rules = rules
        // Neighbour discovery must not carry data to the outside.
        .rule(format!("ip6 daddr {{ fe80::/10, ff02::/16 }} {NEIGHBOUR_DISCOVERY} accept"))
        .rule("ether type arp accept")
        // The kernel sends link-local multicast by itself, which should not count as a violation.
        .rule("ip6 daddr ff02::/16 drop")
        .rule(if egress.is_audit { "goto audited" } else { "goto dropped" });
    contents.shared_chain(rules)
}

/// Returns the chain's name.
fn add_ports_chain(contents: &mut Contents, ports: &AllowedPorts) -> String {
    let rules = RuleList::new().ports(ports, "accept");
    // With the line break, the name matches the chain that release 0.3 leaves in the kernel.
    let name = shared_chain_name(&(rules.text() + "\n"));
    contents.chain(&name, rules);
    name
}
