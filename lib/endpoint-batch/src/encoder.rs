//! Writes the batches of one network.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use prost::bytes::Bytes;
use proto::Payload as _;
use proto::network::{Endpoint, EndpointBatch};

use crate::row::{self, Parts, Row};
use crate::{Changes, flags};

/// Its first batch resets the decoder's tables, so a new encoder can take over at any time.
#[derive(Debug, Default)]
pub struct Encoder {
    nodes: Table,
    templates: Table,
    /// The latest row of each task, with its number.
    tasks: HashMap<String, (u64, Row)>,
    rows: u64,
}

impl Encoder {
    /// The number of rows in the table of tasks, which every decoder keeps in memory too.
    pub const fn rows(&self) -> u64 {
        self.rows
    }

    pub fn encode(&mut self, changes: Changes) -> Bytes {
        let mut batch = EndpointBatch { reset: self.rows == 0, ..EndpointBatch::default() };
        let mut changed_rows = BTreeMap::new();
        for (id, endpoint) in changes {
            if let Some(parts) = endpoint.as_ref().and_then(row::split) {
                let flags = parts.flags;
                changed_rows.insert(self.row_number(id, parts, &mut batch), flags);
            } else if let Some(endpoint) = endpoint {
                batch.set_endpoints.push(endpoint);
            } else if let Some((number, _)) = self.tasks.remove(&id) {
                changed_rows.insert(number, flags::REMOVED);
            } else {
                batch.removed_endpoints.push(id);
            }
        }
        let mut previous = 0;
        for (number, flags) in changed_rows {
            batch.changes.push(((number - previous) << flags::BITS) | flags);
            previous = number;
        }
        batch.into_bytes()
    }

    /// Adds a row to the batch, unless only the task's flags have changed.
    fn row_number(&mut self, id: String, parts: Parts, batch: &mut EndpointBatch) -> u64 {
        let row = Row {
            node: self.nodes.number(parts.node, &mut batch.nodes),
            template: self.templates.number(parts.template, &mut batch.templates),
            task: parts.task,
        };
        if let Some((number, _)) = self.tasks.get(&id).filter(|(_, known)| *known == row) {
            return *number;
        }
        batch.task_ids.extend(row.task.id.to_be_bytes());
        batch.task_nodes.push(row.node);
        batch.task_templates.push(row.template);
        batch.task_slots.push(row.task.slot);
        for address in &row.task.addresses {
            match address {
                IpAddr::V4(address) => batch.task_addresses.extend(address.octets()),
                IpAddr::V6(address) => batch.task_addresses.extend(address.octets()),
            }
        }
        let number = self.rows;
        self.rows += 1;
        self.tasks.insert(id, (number, row));
        number
    }
}

/// The numbers of nodes or templates, by their encoded form.
#[derive(Debug, Default)]
struct Table(HashMap<Bytes, u32>);

impl Table {
    /// Appends an entry that has no number yet to `new`.
    fn number(&mut self, entry: Endpoint, new: &mut Vec<Endpoint>) -> u32 {
        let next = self.0.len() as u32;
        *self.0.entry(entry.clone().into_bytes()).or_insert_with(|| {
            new.push(entry);
            next
        })
    }
}
