//! The parts of a policy table.
//!
//! *Chains* are text for the program `nft`, and rarely change. *Elements* of sets and maps change with every
//! task, and are sent over netlink. Other sets are filled by the kernel: a table only declares those.

use std::collections::BTreeMap;

use super::rules::RuleList;
use crate::family::Family;
use crate::kernel::nf_tables::Elements;
use crate::kernel::nft::{Chain, OwnedTable};
use crate::name::{self, DEVICE_NAME_MAX};

/// The length of a device's name in an element's key.
pub const DEVICE_KEY_BYTES: usize = DEVICE_NAME_MAX + 1;

/// The desired state of one table.
pub trait PolicyTable: Send + 'static {
    const TABLE: OwnedTable;
    /// The sets whose elements the driver writes.
    const SETS: &[&str];

    fn contents(&self) -> Contents;

    /// Returns `None` if the whole table must be compared.
    fn changes_since(&self, _before: &Self) -> Option<Delta> {
        None
    }

    fn coverage(&self) -> Coverage {
        Coverage::Complete
    }
}

/// The part of the desired state that is known. A new process learns it piece by piece.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Coverage {
    /// Whatever else the kernel holds may still protect a task, and has to stay.
    #[default]
    Partial,
    /// Whatever else the kernel holds is a leftover.
    Complete,
}

/// The part of a table in which two of its versions may differ.
#[derive(Debug, Default)]
pub struct Delta {
    pub before: Contents,
    pub after: Contents,
}

#[derive(Debug, Default)]
pub struct Contents {
    /// The declarations of the sets and maps, one a line.
    pub sets: String,
    pub chains: BTreeMap<String, Chain>,
    pub elements: Elements,
}

impl Contents {
    pub fn declare(&mut self, set: &str) {
        self.sets.push_str(set);
        self.sets.push('\n');
    }

    /// Declares a set for IPv4, and another one for IPv6.
    pub fn declare_per_family(&mut self, set: impl Fn(Family) -> String) {
        for family in Family::ALL {
            self.declare(&set(family));
        }
    }

    /// Adds a chain that packets reach only from other chains.
    pub fn chain(&mut self, name: &str, rules: RuleList) {
        self.chains.insert(name.into(), Chain { hook: None, rules: rules.into() });
    }

    /// Adds a chain through which packets enter the table.
    pub fn base_chain(&mut self, name: &str, hook: &str, rules: RuleList) {
        self.chains.insert(name.into(), Chain { hook: Some(hook.into()), rules: rules.into() });
    }

    /// Adds one chain for all users of the same rules, and returns its name.
    pub fn shared_chain(&mut self, rules: RuleList) -> String {
        let name = shared_chain_name(&rules.text());
        self.chain(&name, rules);
        name
    }
}

/// Users choose the rules, so a weak hash would let one of them replace another's chain.
pub fn shared_chain_name(rules: &str) -> String {
    format!("allow_{}", name::secure_hash(rules))
}

/// The name of a device as a part of an element's key.
pub fn device_key(name: &str) -> Vec<u8> {
    let mut key = name.as_bytes().to_vec();
    key.resize(DEVICE_KEY_BYTES, 0);
    key
}
