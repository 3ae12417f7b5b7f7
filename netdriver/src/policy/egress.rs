//! The table in the host's namespace that limits what sandboxes reach through the NAT bridge, the host included.

use std::collections::BTreeMap;
use std::sync::Arc;

use ipnet::IpNet;

use super::barriers::CHECKED;
use super::contents::{Contents, NEIGHBOUR_DISCOVERY, accepting, device_key};
use super::transaction::PolicyTable;
use crate::desired::Egress;
use crate::family::Family;
use crate::kernel::nf_tables::Value;
use crate::kernel::nft::OwnedTable;
use crate::key::SandboxKey;
use crate::name::{self, GATEWAY_PORT_PREFIX};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Restricted {
    pub sandboxes: BTreeMap<SandboxKey, Arc<Egress>>,
    /// False if other sandboxes may have rules too.
    pub is_complete: bool,
}

impl PolicyTable for Restricted {
    const TABLE: OwnedTable = OwnedTable { family: "bridge", name: "swarmd_egress" };
    const SETS: &[&str] = &["restricted"];

    fn contents(&self) -> Contents {
        let mut contents = Contents::default();
        contents.declare("map restricted { type ifname : verdict; }");
        let rule = format!(
            r#"iifname "{GATEWAY_PORT_PREFIX}*" meta mark set meta mark | {CHECKED} iifname vmap @restricted"#
        );
        contents.base_chain("input", "type filter hook input priority 10", &rule);
        contents.verdict_chains("iifname", "ifname", "accept");
        for (sandbox, egress) in &self.sandboxes {
            let chain = add_chains(&mut contents, egress);
            contents
                .elements
                .insert(("restricted", device_key(&name::gateway_port(sandbox))), Value::GoTo(chain));
        }
        contents
    }

    fn is_complete(&self) -> bool {
        self.is_complete
    }
}

/// Destinations with the same ports share one lookup.
fn add_chains(contents: &mut Contents, egress: &Egress) -> String {
    let mut rules = Vec::new();
    for (ports, subnets) in &egress.allowed {
        let (chain, subnets) =
            (contents.shared_chain(&accepting(ports, "accept")), IpNet::aggregate(subnets));
        for family in Family::ALL {
            let list = Vec::from_iter(
                subnets.iter().filter(|net| Family::of(&net.addr()) == family).map(ToString::to_string),
            );
            rules.extend(
                (!list.is_empty())
                    .then(|| format!("{} daddr {{ {} }} jump {chain}", family.name(), list.join(", "))),
            );
        }
    }
    // Neighbour discovery must not carry data to the outside.
    rules.push(format!("ip6 daddr {{ fe80::/10, ff02::/16 }} {NEIGHBOUR_DISCOVERY} accept"));
    rules.extend(
        [
            "ether type arp accept",
            "ip6 daddr ff02::/16 drop",
            if egress.is_audit { "goto audited" } else { "goto dropped" },
        ]
        .map(String::from),
    );
    contents.shared_chain(&rules.join("\n"))
}
