//! A table of the host whose rules never change, so that all of its state is in the elements of its sets.
//!
//! `nft` runs only to create the table. It exists while it has any element.

use std::fs::File;

use crate::error::Error;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nf_tables::{self, Elements, Generation, Prepared, reconcile};
use crate::kernel::nfnetlink::BlockingSocket;
use crate::kernel::nft::{self, OwnedTable, TableError};
use crate::key::Netns;
use crate::plan::{Action, Change};

#[derive(Debug, Clone, Copy)]
pub struct SetTable {
    pub table: OwnedTable,
    /// Each rule has `MARK` as its comment.
    pub chains: &'static str,
    pub sets: &'static [&'static str],
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WantedElements {
    pub elements: Elements,
    /// False if the elements that are not named have to stay.
    pub is_complete: bool,
}

/// The table as this driver left it.
#[derive(Debug)]
pub struct AppliedElements {
    generation: Generation,
    pub elements: Elements,
}

pub struct Update {
    pub before: Elements,
    pub applied: AppliedElements,
    pub changes: Vec<Action>,
    /// True if others may have changed their packet filters since the last update.
    pub was_read: bool,
}

impl SetTable {
    /// The script that creates the table without elements.
    pub fn creation(self) -> String {
        self.table.with_chains(self.chains).creation()
    }

    /// Returns no elements if the table is missing or damaged.
    pub async fn read(self, host: Option<&File>) -> Result<Elements, Error> {
        let found = nf_tables::with_socket(host, move |socket| self.elements(socket)).await;
        Ok(found.map_err(|cause| self.error(cause))?.unwrap_or_default())
    }

    pub async fn apply(
        self,
        host: Option<&File>,
        wanted: WantedElements,
        known: Option<AppliedElements>,
    ) -> Result<Update, Error> {
        let known = known.map(|AppliedElements { generation, elements }| {
            (generation, Found { elements: (!elements.is_empty()).then_some(elements), is_cached: true })
        });
        let target = Target { layout: self, wanted };

        let result = nf_tables::with_socket(host, move |socket| Ok(reconcile(socket, &target, known))).await;
        let (generation, planned) = match result.unwrap_or_else(|cause| Err(cause.into())) {
            Ok(committed) => committed,
            Err(TableError::Script(error)) => return Err(error.into()),
            Err(TableError::Netlink(cause)) => return Err(self.error(cause)),
        };

        Ok(Update {
            before: planned.before,
            applied: AppliedElements { generation, elements: planned.after },
            changes: planned.changes.into_iter().map(|change| Action::new(&Netns::Host, change)).collect(),
            was_read: planned.was_read,
        })
    }

    /// `None` if there is no table. It has no elements if it is of another release, or if its rules were changed.
    fn elements(self, socket: &mut BlockingSocket) -> Result<Option<Elements>, NetlinkError> {
        let table = self.table.for_netlink();
        if !table.exists(socket)? {
            return Ok(None);
        }

        let comments = Vec::from_iter(table.chains(socket)?.into_values().flat_map(|chain| chain.comments));
        if self.table.has_rules(self.chains, &comments) {
            table.read_elements(socket, self.sets.iter().copied()).map(Some)
        } else {
            Ok(Some(Elements::new()))
        }
    }

    fn error(self, cause: NetlinkError) -> Error {
        Error::Table { name: self.table.name, cause }
    }
}

struct Target {
    layout: SetTable,
    wanted: WantedElements,
}

#[derive(Default)]
struct Found {
    elements: Option<Elements>,
    is_cached: bool,
}

struct Planned {
    before: Elements,
    after: Elements,
    changes: Vec<Change>,
    was_read: bool,
}

impl nf_tables::Table for Target {
    type Found = Found;
    type Planned = Planned;
    type Error = TableError;

    fn read(&self, socket: &mut BlockingSocket) -> Result<Found, NetlinkError> {
        Ok(Found { elements: self.layout.elements(socket)?, is_cached: false })
    }

    fn prepare(&self, found: Found) -> Result<Prepared<Planned>, TableError> {
        let SetTable { table, chains, .. } = self.layout;
        let name = table.name;
        let exists = found.elements.is_some();
        let before = found.elements.unwrap_or_default();
        let mut changes = Vec::new();

        // An empty table is written again too: a process was killed before it had filled it.
        let needs_chains = before.is_empty() && !self.wanted.elements.is_empty();
        if needs_chains {
            nft::write_here(&table.with_chains(chains))?;
            changes.push(Change::SetTable { name, wanted: true });
        }

        let mut after = if self.wanted.is_complete { Elements::new() } else { before.clone() };
        after.extend(self.wanted.elements.clone());
        let messages = if after.is_empty() {
            Vec::from_iter(exists.then(|| table.for_netlink().delete()))
        } else {
            table.for_netlink().change_elements(&before, &after)
        };

        if !messages.is_empty() {
            failpoint::reached(format_args!("write the table {name}"));
            changes.push(if after.is_empty() {
                Change::SetTable { name, wanted: false }
            } else {
                Change::UpdateElements { name, count: messages.len() }
            });
        }
        let planned = Planned { before, after, changes, was_read: !found.is_cached };
        Ok(Prepared { scripts: needs_chains.into(), messages, planned })
    }
}
