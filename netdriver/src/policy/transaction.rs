//! Brings a policy table to its wanted contents, and leaves alone the sets that the kernel fills.
//!
//! Invariant: a base chain is written after the elements, so a new policy never drops what it allows.

use std::fs::File;

use super::contents::Contents;
use crate::error::Error;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nf_tables::{self, Elements, Generation, Prepared, reconcile};
use crate::kernel::nfnetlink::{BlockingSocket, Message};
use crate::kernel::nft::{self, ChainComments, OwnedTable, TableError};

pub trait PolicyTable: Send + 'static {
    const TABLE: OwnedTable;
    /// The sets whose elements the driver writes.
    const SETS: &[&str];

    fn contents(&self) -> Contents;

    /// The elements that may have to go, and what replaces them. `None` if the whole table must be compared.
    fn changes_since(&self, _before: &Self) -> Option<(Elements, Contents)> {
        None
    }

    /// Returns false if chains and elements that are not in the contents have to stay.
    fn is_complete(&self) -> bool {
        true
    }
}

/// The table as this driver left it.
#[derive(Debug)]
pub struct Applied<T> {
    pub table: T,
    generation: Generation,
    chains: ChainComments,
}

/// Returns the number of changes too.
pub async fn apply<T: PolicyTable>(
    namespace: Option<&File>,
    table: T,
    known: Option<Applied<T>>,
) -> Result<(Applied<T>, usize), Error> {
    let update = move |socket: &mut BlockingSocket| {
        let known = known.and_then(|Applied { table: before, generation, chains }| {
            let (elements, replacement) = table.changes_since(&before)?;
            Some((generation, Found { chains, elements, replacement: Some(replacement) }))
        });
        let (generation, Planned { chains, last_script, changes }) =
            reconcile(socket, &Wanted(&table), known)?;
        if !last_script.is_empty() {
            nft::run_here(&last_script)?;
        }
        Ok::<_, TableError>((Applied { table, generation, chains }, changes))
    };
    nf_tables::with_socket(namespace, |socket| Ok(update(socket)))
        .await
        .map_err(Error::policy)?
        .map_err(Error::policy)
}

pub async fn exists(namespace: Option<&File>, table: OwnedTable) -> Result<bool, Error> {
    nf_tables::with_socket(namespace, move |socket| table.for_netlink().exists(socket))
        .await
        .map_err(Error::policy)
}

/// Returns whether there was a table.
pub async fn remove(namespace: Option<&File>, table: OwnedTable) -> Result<bool, Error> {
    let table = table.for_netlink();
    let removed = nf_tables::with_socket(namespace, move |socket| {
        if table.exists(socket)? { socket.commit(None, &[table.delete()]).map(|()| true) } else { Ok(false) }
    });
    removed.await.map_err(Error::policy)
}

struct Wanted<'a, T>(&'a T);

#[derive(Default)]
struct Found {
    chains: ChainComments,
    elements: Elements,
    /// If it is set, only `elements` change, to this.
    replacement: Option<Contents>,
}

struct Planned {
    chains: ChainComments,
    last_script: String,
    changes: usize,
}

impl<T: PolicyTable> nf_tables::Table for Wanted<'_, T> {
    type Found = Found;
    type Planned = Planned;
    type Error = TableError;

    fn read(&self, socket: &mut BlockingSocket) -> Result<Found, NetlinkError> {
        let table = T::TABLE.for_netlink();
        if !table.exists(socket)? {
            return Ok(Found::default());
        }
        let chains = table.chains(socket)?.into_iter().map(|(name, chain)| (name, chain.comments)).collect();
        let sets = table.sets(socket)?;
        let elements =
            table.read_elements(socket, T::SETS.iter().copied().filter(|set| sets.contains(*set)))?;
        Ok(Found { chains, elements, replacement: None })
    }

    fn prepare(
        &self,
        Found { mut chains, mut elements, replacement }: Found,
    ) -> Result<Prepared<Planned>, TableError> {
        let (table, is_whole) = (T::TABLE.for_netlink(), replacement.is_none() && self.0.is_complete());
        let wanted = replacement.unwrap_or_else(|| self.0.contents());
        elements.retain(|key, _| self.0.is_complete() || wanted.elements.contains_key(key));
        let mut messages: Vec<Message> = table.change_elements(&elements, &wanted.elements);

        // A hook must not filter before its elements are there, nor after they are gone.
        let hooks_wait = !messages.is_empty() && !wanted.elements.is_empty();
        let first = wanted.chains.iter().filter(|(_, chain)| chain.hook.is_none() || !hooks_wait);
        let (script, first_count) = T::TABLE.change_chains(&wanted.sets, first, &mut chains);
        let (last_script, last_count) = T::TABLE.change_chains("", &wanted.chains, &mut chains);
        if first_count > 0 {
            nft::run_here(&script)?;
        }
        // Removing unused chains is no repair, so it does not count.
        let changes = first_count + messages.len() + last_count;
        let unused =
            Vec::from_iter(chains.extract_if(.., |name, _| is_whole && !wanted.chains.contains_key(name)));
        messages.extend(unused.iter().map(|(name, _)| table.flush_chain(name)));
        messages.extend(unused.iter().map(|(name, _)| table.delete_chain(name)));
        Ok(Prepared {
            scripts: (first_count > 0).into(),
            messages,
            planned: Planned { chains, last_script, changes },
        })
    }
}
