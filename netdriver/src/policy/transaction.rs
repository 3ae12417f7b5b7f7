//! Reads a policy table from the kernel, and carries out its `plan`.
//!
//! A table is never replaced as a whole: the sets that the kernel has filled keep open connections alive.

use std::fs::File;

use super::plan::{Found, Plan, plan};
use super::table::PolicyTable;
use crate::error::Error;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nf_tables::{self, Generation, Prepared, reconcile};
use crate::kernel::nfnetlink::BlockingSocket;
use crate::kernel::nft::{self, ChainComments, OwnedTable, TableError};

/// The table as this driver left it.
#[derive(Debug)]
pub struct Applied<T> {
    pub table: T,
    /// The number of chains and elements that had to change.
    pub changes: usize,
    generation: Generation,
    chains: ChainComments,
}

/// Given the `previous` result, the table is read only if another program may have changed it.
pub async fn apply<T: PolicyTable>(
    namespace: Option<&File>,
    table: T,
    previous: Option<Applied<T>>,
) -> Result<Applied<T>, Error> {
    let applied = nf_tables::with_socket(namespace, move |socket| Ok(apply_here(socket, table, previous)));
    applied.await.map_err(Error::policy)?.map_err(Error::policy)
}

pub async fn exists(namespace: Option<&File>, table: OwnedTable) -> Result<bool, Error> {
    let exists = nf_tables::with_socket(namespace, move |socket| table.for_netlink().exists(socket));
    exists.await.map_err(Error::policy)
}

/// Returns whether there was a table.
pub async fn remove(namespace: Option<&File>, table: OwnedTable) -> Result<bool, Error> {
    let table = table.for_netlink();
    let removed = nf_tables::with_socket(namespace, move |socket| {
        let exists = table.exists(socket)?;
        if exists {
            socket.commit(None, &[table.delete()])?;
        }
        Ok(exists)
    });
    removed.await.map_err(Error::policy)
}

/// Works in the namespace of the calling thread, which it blocks.
fn apply_here<T: PolicyTable>(
    socket: &mut BlockingSocket,
    table: T,
    previous: Option<Applied<T>>,
) -> Result<Applied<T>, TableError> {
    let cached = previous.and_then(|previous| {
        let delta = table.changes_since(&previous.table)?;
        Some((previous.generation, Found::Cached { chains: previous.chains, delta }))
    });

    let (generation, plan) = reconcile(socket, &Wanted(&table), cached)?;
    if let Some(script) = &plan.after_elements {
        nft::run_here(script)?;
    }
    Ok(Applied { table, changes: plan.changes, generation, chains: plan.chains })
}

struct Wanted<'a, T>(&'a T);

impl<T: PolicyTable> nf_tables::Table for Wanted<'_, T> {
    type Found = Found;
    type Planned = Plan;
    type Error = TableError;

    fn read(&self, socket: &mut BlockingSocket) -> Result<Found, NetlinkError> {
        let table = T::TABLE.for_netlink();
        if !table.exists(socket)? {
            return Ok(Found::Missing);
        }

        let chains = table.chains(socket)?.into_iter().map(|(name, chain)| (name, chain.comments)).collect();
        let existing_sets = table.sets(socket)?;
        let own_sets = T::SETS.iter().copied().filter(|set| existing_sets.contains(*set));
        Ok(Found::Read { chains, elements: table.read_elements(socket, own_sets)? })
    }

    fn prepare(&self, found: Found) -> Result<Prepared<Plan>, TableError> {
        let mut plan = plan(self.0, found);
        if let Some(script) = &plan.before_elements {
            nft::run_here(script)?;
        }

        let scripts = u32::from(plan.before_elements.is_some());
        let messages = std::mem::take(&mut plan.messages);
        Ok(Prepared { scripts, messages, planned: plan })
    }
}
