//! Brings the table of the bridges to its wanted elements.
//!
//! `nft` runs only to create the table. It is read only if the namespace has had a transaction of somebody else.

use std::fs::File;

use super::table::{CHAINS, SETS, StaleFlows, TABLE};
use crate::error::Error;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nf_tables::{self, read_generation};
use crate::kernel::nfnetlink::{BlockingSocket, Message};
use crate::kernel::{conntrack, nft};
use crate::plan::Change;
use crate::ports::host_table::Elements;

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
    /// The number of the namespace's last transaction, unless there was another one meanwhile.
    generation: u32,
    elements: Elements,
}

pub struct Update {
    pub applied: AppliedTable,
    pub changes: Vec<Change>,
    /// True if others may have changed their packet filters since the last update.
    pub was_read: bool,
}

enum Found {
    Nothing,
    /// A table of another release, or one whose rules were changed.
    Foreign,
    Table(Elements),
}

pub async fn apply(
    host: Option<&File>,
    wanted: &WantedTable,
    known: Option<AppliedTable>,
) -> Result<Update, Error> {
    let mut generation = netfilter(host, read_generation).await?;
    let known = known.filter(|known| known.generation == generation);
    let was_read = known.is_none();
    let found = match known {
        Some(known) if known.elements.is_empty() => Found::Nothing,
        Some(known) => Found::Table(known.elements),
        None => netfilter(host, read).await?,
    };
    let (exists, mut changes) = (!matches!(found, Found::Nothing), Vec::new());
    let before = match found {
        Found::Table(elements) => elements,
        _ if wanted.elements.is_empty() => Elements::new(),
        _ => {
            let script = TABLE.script(CHAINS);
            nft::run(host, script.clone()).await?;
            changes.push(Change::SetRules(script));
            generation = generation.wrapping_add(1);
            Elements::new()
        }
    };
    let mut elements = if wanted.is_complete { Elements::new() } else { before.clone() };
    elements.extend(wanted.elements.clone());
    let messages = match elements.is_empty() {
        true => Vec::from_iter(exists.then(|| TABLE.for_netlink().delete())),
        false => element_changes(&before, &elements),
    };
    if !messages.is_empty() {
        changes.push(if elements.is_empty() {
            Change::RemoveRules
        } else {
            Change::UpdateBridges(messages.len())
        });
        changes.extend(commit(host, messages, StaleFlows::after_change(&before, &elements)).await?);
        generation = generation.wrapping_add(1);
    }
    Ok(Update { applied: AppliedTable { generation, elements }, changes, was_read })
}

fn element_changes(found: &Elements, wanted: &Elements) -> Vec<Message> {
    let table = TABLE.for_netlink();
    let removed = found.iter().filter(|(key, value)| wanted.get(key) != Some(value));
    let added = wanted.iter().filter(|(key, value)| found.get(key) != Some(value));
    let removed = removed.map(|((set, key), _)| table.delete_element(set, key));
    removed.chain(added.map(|((set, key), value)| table.add_element(set, key, value))).collect()
}

async fn commit(
    host: Option<&File>,
    messages: Vec<Message>,
    stale: Option<StaleFlows>,
) -> Result<Option<Change>, Error> {
    let work = move |socket: &mut BlockingSocket| {
        failpoint::reached("write the table of the bridges");
        socket.commit(None, &messages)?;
        stale.map_or(Ok(0), |stale| conntrack::delete_all(socket, |found| stale.contains(found)))
    };
    let deleted = netfilter(host, work).await?;
    Ok((deleted > 0).then_some(Change::DeleteConnections(deleted)))
}

fn read(socket: &mut BlockingSocket) -> Result<Found, NetlinkError> {
    let table = TABLE.for_netlink();
    if !table.exists(socket)? {
        return Ok(Found::Nothing);
    }
    let comments: Vec<Vec<u8>> =
        table.chains(socket)?.into_values().flat_map(|chain| chain.comments).collect();
    if !TABLE.has_rules(CHAINS, &comments) {
        return Ok(Found::Foreign);
    }
    let mut elements = Elements::new();
    for set in SETS {
        elements.extend(table.elements(socket, set)?.into_iter().map(|(key, value)| ((set, key), value)));
    }
    // A process was killed before it had filled the table.
    Ok(if elements.is_empty() { Found::Foreign } else { Found::Table(elements) })
}

async fn netfilter<T: Send + 'static>(
    host: Option<&File>,
    work: impl FnOnce(&mut BlockingSocket) -> Result<T, NetlinkError> + Send + 'static,
) -> Result<T, Error> {
    nf_tables::with_socket(host, work).await.map_err(|cause| Error::BridgeTable { cause })
}
