//! Keeps sandboxes from the unpublished ports and the internal networks of a Docker on the same host. Pure.
//!
//! The driver's exceptions in `DOCKER-USER` come before the rules that protect Docker's containers. They cannot be made
//! narrower there, because `iptables` refuses a table with a rule that it could not have written.

use std::collections::BTreeSet;

use super::filter_table::FilterTable;
use crate::kernel::link::GROUP;
use crate::kernel::nft::{self, OwnedTable};

pub const TABLE: OwnedTable = OwnedTable { family: "inet", name: "swarmd_docker" };

/// Returns whether Docker has a rule in this chain for each of its bridges, or for each internal one.
pub fn are_named_in(chain: &str) -> bool {
    chain.starts_with("DOCKER-ISOLATION") || ["DOCKER-BRIDGE", "DOCKER-INTERNAL"].contains(&chain)
}

/// `None` if no exception of the driver leads to a bridge of Docker.
pub fn chains(tables: &[FilterTable]) -> Option<String> {
    let chains = tables.iter().filter(|table| table.has_exceptions()).flat_map(|table| &table.chains);
    let rules = chains.filter(|chain| are_named_in(&chain.name)).flat_map(|chain| &chain.rules);
    let bridges = BTreeSet::from_iter(rules.flat_map(|rule| rule.words.windows(2)).filter_map(output_device));
    if bridges.is_empty() {
        return None;
    }

    let bridges = Vec::from_iter(bridges).join(", ");
    let rules = [
        format!("iifgroup != {GROUP} accept"),
        "ct state established,related accept".to_owned(),
        "ct status dnat accept".to_owned(),
        format!("oifname {{ {bridges} }} drop"),
    ];
    Some(nft::base_chain("forward", "filter hook forward priority filter", &rules))
}

/// Returns the name with its quotes.
fn output_device(words: &[String]) -> Option<&str> {
    match words {
        [key, device] if key == "oifname" && device.starts_with('"') => Some(device.as_str()),
        _ => None,
    }
}
