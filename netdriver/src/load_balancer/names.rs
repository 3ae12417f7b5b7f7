//! The names of the table and of its chains, maps and sets.

use crate::family::Family;
use crate::kernel::nf_tables::{INET, TableName};

pub const TABLE: TableName = TableName { family: INET, name: "swarmd" };

/// Each family has its own chains, maps and set.
impl Family {
    /// The map from virtual addresses to chains.
    pub fn services_map(self) -> String {
        format!("{}_services", self.name())
    }

    /// The map from virtual addresses and numbers to backends.
    pub fn backends_map(self) -> String {
        format!("{}_backends", self.name())
    }

    /// The set of virtual addresses without backends.
    pub fn refused_set(self) -> String {
        format!("{}_refused", self.name())
    }

    /// The chain that chooses one of so many backends.
    pub fn balance_chain(self, backends: u32) -> String {
        format!("{}_of_{backends}", self.name())
    }

    /// The number of backends of a [`balance_chain`](Self::balance_chain).
    pub fn parse_balance_chain(self, chain: &str) -> Option<u32> {
        chain.strip_prefix(self.name())?.strip_prefix("_of_")?.parse().ok()
    }
}
