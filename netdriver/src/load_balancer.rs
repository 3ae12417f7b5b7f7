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
//! A table is read at most once. The kernel counts the nftables transactions of a namespace, and as long as the count
//! is that of this driver's last one, the table is as the driver left it.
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

use nix::errno::Errno;

use crate::error::Error;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nf_tables::read_generation;
use crate::kernel::nfnetlink::BlockingSocket;
use merged_services::MergedServices;
use operation::Operation;
use table::{Found, Table};

pub use names::TABLE;
pub use rules::is_refuse_chain;
pub use table::WantedTable;

/// The generation of a namespace in which there was no nftables transaction yet.
const FIRST_GENERATION: u32 = 1;
/// Transactions fail while the task changes nftables rules of its own in the same namespace.
const RETRIES: u32 = 5;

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
    /// The number of the namespace's last nftables transaction.
    generation: u32,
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
        if let Some(backend) = service.backends.iter().find(is_of_other_family) {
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
    let mut retries = 0..RETRIES;
    loop {
        let generation = read_generation(&mut socket)?;
        let found = match &before {
            Some(applied) if applied.generation == generation => applied.found(),
            _ if generation == FIRST_GENERATION => Found::Nothing,
            _ => read::table(&mut socket)?,
        };
        let (operations, table) = plan::plan(&found, wanted);
        match commit(&mut socket, generation, &operations) {
            Err(error) if error.errno() == Some(Errno::ERESTART) && retries.next().is_some() => {}
            Err(error) => return Err(error),
            Ok(generation) => {
                failpoint::reached("delete tracked connections");
                let services = before.as_ref().map(|applied| &applied.services);
                let connections = match (services, &found) {
                    (None, Found::Nothing) => 0,
                    _ => stale_connections::prune(&mut socket, services, &wanted.services)?,
                };
                *applied = Some(AppliedTable { generation, table, services: wanted.services.clone() });
                return Ok(Changed { operations: operations.len(), connections });
            }
        }
    }
}

/// Commits the operations and returns the new generation. Fails with ERESTART if there was another transaction
/// meanwhile.
fn commit(
    socket: &mut BlockingSocket,
    generation: u32,
    operations: &[Operation],
) -> Result<u32, NetlinkError> {
    if operations.is_empty() {
        return Ok(generation);
    }
    let messages: Vec<_> = operations.iter().flat_map(Operation::messages).collect();
    socket.commit(Some(generation), &messages)?;
    // The kernel never uses generation 0.
    Ok(generation.checked_add(1).unwrap_or(1))
}

impl AppliedTable {
    /// Returns whether the table was last applied for the same services and resolver.
    pub fn is_for(&self, wanted: &WantedTable) -> bool {
        let resolver = self.table.as_ref().is_some_and(|table| table.resolver);
        resolver == wanted.resolver && self.services == wanted.services
    }

    fn found(&self) -> Found {
        self.table.clone().map_or(Found::Nothing, Found::Table)
    }
}
