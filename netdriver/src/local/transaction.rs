//! Brings the table of the bridges to its wanted elements.
//!
//! `nft` runs only to create the table.

use std::fs::File;

use super::table::{CHAINS, SETS, StaleFlows, TABLE};
use crate::error::Error;
use crate::kernel::conntrack;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nf_tables::{self, Elements, Generation, Prepared, reconcile};
use crate::kernel::nfnetlink::BlockingSocket;
use crate::kernel::nft::{self, TableError};
use crate::plan::Change;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WantedTable {
    /// Without any, the host needs no table.
    pub elements: Elements,
    /// False if the elements that are not named have to stay.
    pub is_complete: bool,
}

/// The table as this driver left it.
#[derive(Debug)]
pub struct AppliedTable {
    generation: Generation,
    elements: Elements,
}

pub struct Update {
    pub applied: AppliedTable,
    pub changes: Vec<Change>,
    /// True if others may have changed their packet filters since the last update.
    pub was_read: bool,
}

#[derive(Default)]
pub struct Found {
    /// `None` if there is no table. It has no elements if it is of another release, or if its rules were changed.
    elements: Option<Elements>,
    is_cached: bool,
}

pub struct Planned {
    elements: Elements,
    changes: Vec<Change>,
    stale: Option<StaleFlows>,
    was_read: bool,
}

pub async fn apply(
    host: Option<&File>,
    wanted: &WantedTable,
    known: Option<AppliedTable>,
) -> Result<Update, Error> {
    let known = known.map(|AppliedTable { generation, elements }| {
        (generation, Found { elements: (!elements.is_empty()).then_some(elements), is_cached: true })
    });
    let wanted = wanted.clone();
    let update = nf_tables::with_socket(host, move |socket| Ok(update(socket, &wanted, known))).await;
    update.unwrap_or_else(|cause| Err(cause.into())).map_err(|error| match error {
        TableError::Script(error) => error.into(),
        TableError::Netlink(cause) => Error::BridgeTable { cause },
    })
}

fn update(
    socket: &mut BlockingSocket,
    wanted: &WantedTable,
    known: Option<(Generation, Found)>,
) -> Result<Update, TableError> {
    let (generation, Planned { elements, mut changes, stale, was_read }) = reconcile(socket, wanted, known)?;
    if let Some(stale) = stale {
        let deleted = conntrack::delete_all(socket, |found| stale.contains(found))?;
        changes.extend((deleted > 0).then_some(Change::DeleteConnections(deleted)));
    }
    Ok(Update { applied: AppliedTable { generation, elements }, changes, was_read })
}

impl nf_tables::Table for WantedTable {
    type Found = Found;
    type Planned = Planned;
    type Error = TableError;

    fn read(&self, socket: &mut BlockingSocket) -> Result<Found, NetlinkError> {
        let table = TABLE.for_netlink();
        if !table.exists(socket)? {
            return Ok(Found::default());
        }
        let comments = Vec::from_iter(table.chains(socket)?.into_values().flat_map(|chain| chain.comments));
        let elements = if TABLE.has_rules(CHAINS, &comments) {
            table.read_elements(socket, SETS)?
        } else {
            Elements::new()
        };
        Ok(Found { elements: Some(elements), is_cached: false })
    }

    fn prepare(&self, found: Found) -> Result<Prepared<Planned>, TableError> {
        let exists = found.elements.is_some();
        let before = found.elements.unwrap_or_default();
        let mut changes = Vec::new();
        // An empty table is written again too: a process was killed before it had filled it.
        let needs_chains = before.is_empty() && !self.elements.is_empty();
        if needs_chains {
            let rules = TABLE.with_chains(CHAINS);
            nft::write_here(&rules)?;
            changes.push(Change::SetRules(rules));
        }
        let mut elements = if self.is_complete { Elements::new() } else { before.clone() };
        elements.extend(self.elements.clone());
        let messages = match elements.is_empty() {
            true => Vec::from_iter(exists.then(|| TABLE.for_netlink().delete())),
            false => TABLE.for_netlink().change_elements(&before, &elements),
        };
        let mut stale = None;
        if !messages.is_empty() {
            failpoint::reached("write the table of the bridges");
            changes.push(if elements.is_empty() {
                Change::RemoveRules
            } else {
                Change::UpdateBridges(messages.len())
            });
            stale = StaleFlows::after_change(&before, &elements);
        }
        let planned = Planned { elements, changes, stale, was_read: !found.is_cached };
        Ok(Prepared { scripts: needs_chains.into(), messages, planned })
    }
}
