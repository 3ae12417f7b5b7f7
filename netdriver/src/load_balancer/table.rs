//! The contents of the table of one sandbox: as wanted, and as found.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::merged_services::MergedServices;
use crate::desired::{Desired, Sandbox};
use crate::family::Family;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WantedTable {
    pub resolver: bool,
    pub services: MergedServices,
}

impl WantedTable {
    pub fn new(sandbox: &Sandbox, desired: &Desired) -> Self {
        let networks = sandbox.attachments.iter().filter_map(|a| desired.overlay(&a.network));
        let services = networks.map(|network| network.services.clone()).collect();
        Self { resolver: sandbox.resolver, services }
    }

    pub fn is_empty(&self) -> bool {
        !self.resolver && self.services.is_empty()
    }
}

/// A table that is complete and as this release creates it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Table {
    pub resolver: bool,
    /// The families that have their chains and maps, and for which numbers of backends each has a chain.
    pub balance_chains: BTreeMap<Family, BTreeSet<u32>>,
    pub refuse_chains: BTreeSet<Family>,
    /// The virtual addresses without backends.
    pub refused: OrdSet<IpAddr>,
    pub services: MergedServices,
    pub backends: NumberedBackends,
}

/// The backends of each virtual address. Their position is their number in the map of backends.
pub type NumberedBackends = OrdMap<IpAddr, Arc<Vec<IpAddr>>>;

/// The table of a namespace, as it was read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Found {
    #[default]
    Nothing,
    /// A table that this release did not create, or that was changed since.
    Foreign,
    Table(Table),
}
