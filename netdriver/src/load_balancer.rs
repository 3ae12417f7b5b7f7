//! Load balancing in a task's own namespace: one nftables table, `inet swarmd`, that leads the task's packets to the
//! backends of services and to the resolver.
//!
//! The table is in the client's namespace, so that a backend sees the real client, and no address of the node is
//! needed.
//!
//! - A connection to a service address is translated (DNAT) to one of the backends, when it leaves the socket or, if
//!   the task forwards it, when it arrives. The rules look up maps: address → chain for *n* backends → random number
//!   below *n* → (address, number) → backend. So a packet costs the same with one service and with thousands, and an
//!   update changes a few map elements and no rule. A connection to a service without backends is refused.
//! - 127.0.0.11:53 is rewritten to the resolver's port without connection tracking, so that DNS also works when the
//!   connection table is full.
//!
//! The backend is chosen at random and not in turn: each client has its own table, and many clients that open one
//! connection each would all start with the first backend.
//!
//! Invariants: each transaction leads from one complete state to another, so that a crash leaves one of them. A table
//! that differs in any part from what this release creates is replaced.

mod merged_services;
mod names;
mod operation;
mod plan;
mod read;
mod rules;
mod stale_connections;
mod table;

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::error::Error;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nf_tables::{self, Generation, Prepared, reconcile};
use crate::kernel::nfnetlink::BlockingSocket;
use merged_services::MergedServices;
use operation::Operation;
use table::{Found, Table};

pub use names::TABLE;
pub use rules::is_refuse_chain;
pub use table::WantedTable;

/// The entry of one virtual address in the table of a sandbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceEntry {
    /// There is no table.
    Absent,
    /// The table is not the one that this release creates.
    Foreign,
    /// The table has no entry for the address.
    NoEntry,
    Backends(BTreeSet<IpAddr>),
}

/// Reads the entry of one virtual address in the namespace of the calling thread.
pub fn inspect(virtual_ip: IpAddr) -> Result<ServiceEntry, NetlinkError> {
    let mut socket = BlockingSocket::open_netfilter()?;
    Ok(match read::table(&mut socket)? {
        Found::Nothing => ServiceEntry::Absent,
        Found::Foreign => ServiceEntry::Foreign,
        Found::Table(table) => match table.services.get(&virtual_ip) {
            Some(service) => ServiceEntry::Backends(service.backends.iter().copied().collect()),
            None => ServiceEntry::NoEntry,
        },
    })
}

/// The table as this driver left it in a namespace.
#[derive(Debug)]
pub struct AppliedTable {
    generation: Generation,
    table: Option<Table>,
    /// Tracked connections to any backends but these were deleted.
    services: MergedServices,
}

/// The changes that [`apply`] has made.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// The number of operations on the table.
    pub operations: usize,
    /// The number of tracked connections that were deleted.
    pub connections: usize,
}

/// Checks the services that have changed since the table was last applied.
pub fn validate(wanted: &WantedTable, applied: Option<&AppliedTable>) -> Result<(), Error> {
    let none = MergedServices::default();
    let changes = wanted.services.changes_since(applied.map_or(&none, |applied| &applied.services));
    let changed = changes.into_iter().filter_map(|(address, (_, after))| Some((address, after?)));
    for (address, service) in changed {
        let is_of_other_family = |backend: &&IpAddr| backend.is_ipv4() != address.is_ipv4();
        // Addresses are sorted by family, so the two ends show all families.
        let ends = [service.backends.get_min(), service.backends.get_max()];
        if let Some(backend) = ends.into_iter().flatten().find(is_of_other_family) {
            return Err(Error::Invalid {
                field: "backend",
                value: format!("{backend} of {address}"),
                allowed: "a backend must be of the address family of the virtual address",
            });
        }
    }
    Ok(())
}

/// Updates the table in the namespace of the calling thread. `applied` is the result of the last update, and `None`
/// after an error.
pub fn apply(wanted: &WantedTable, applied: &mut Option<AppliedTable>) -> Result<Changed, NetlinkError> {
    let before = applied.take();
    let mut socket = BlockingSocket::open_netfilter()?;
    let known = before.as_ref().map(|applied| (applied.generation, applied.found()));
    let (generation, Planned { table, operations, existed }) = reconcile(&mut socket, wanted, known)?;
    failpoint::reached("delete tracked connections");
    let connections = match before {
        None if !existed => 0,
        _ => stale_connections::prune(
            &mut socket,
            before.as_ref().map(|applied| &applied.services),
            &wanted.services,
        )?,
    };
    *applied = Some(AppliedTable { generation, table, services: wanted.services.clone() });
    Ok(Changed { operations, connections })
}

pub struct Planned {
    table: Option<Table>,
    operations: usize,
    /// The namespace had a table before.
    existed: bool,
}

impl nf_tables::Table for WantedTable {
    type Found = Found;
    type Planned = Planned;
    type Error = NetlinkError;

    fn read(&self, socket: &mut BlockingSocket) -> Result<Found, NetlinkError> {
        read::table(socket)
    }

    fn prepare(&self, found: Found) -> Result<Prepared<Planned>, NetlinkError> {
        let (operations, table) = plan::plan(&found, self);
        let messages = operations.iter().flat_map(Operation::messages).collect();
        let planned = Planned { table, operations: operations.len(), existed: found != Found::Nothing };
        Ok(Prepared { scripts: 0, messages, planned })
    }
}

impl AppliedTable {
    /// Takes over `wanted` and returns true, if that changes neither a rule nor a tracked connection. A task that is still
    /// starting is such a case.
    pub fn adopt_if_equivalent(&mut self, wanted: &WantedTable) -> bool {
        let resolver = self.table.as_ref().is_some_and(|table| table.resolver);
        let is_equivalent = resolver == wanted.resolver
            && wanted.services.changes_since(&self.services).into_values().all(|(before, after)| {
                before.zip(after).is_some_and(|(before, after)| {
                    before.backends.diff(&after.backends).next().is_none()
                        && !stale_connections::has_lost_backend(before, after)
                })
            });
        if is_equivalent {
            self.services = wanted.services.clone();
        }
        is_equivalent
    }

    fn found(&self) -> Found {
        self.table.clone().map_or(Found::Nothing, Found::Table)
    }
}
