//! Turns batches back into plain endpoints.

use std::collections::HashMap;
use std::net::IpAddr;

use prost::bytes::Bytes;
use proto::Payload as _;
use proto::network::network_update::Kind;
use proto::network::{Endpoint, EndpointBatch, NetworkUpdate};

use crate::row::{self, Row, TaskFields};
use crate::{Changes, flags};

#[derive(Debug, thiserror::Error)]
#[error("network directory: the endpoints of network {0} are malformed")]
pub struct Malformed(String);

/// Decodes all networks of one directory stream.
#[derive(Debug, Default)]
pub struct StreamDecoder(HashMap<String, Decoder>);

impl StreamDecoder {
    /// Replaces the batches of the stream's next update with the endpoints that they stand for.
    pub fn expand(&mut self, update: &mut NetworkUpdate) -> Result<(), Malformed> {
        let network = &update.network_id;
        let mut changes = Changes::new();
        for batch in update.endpoint_batches.drain(..) {
            let decoder = self.0.entry(network.clone()).or_default();
            changes.extend(decoder.decode(batch).ok_or_else(|| Malformed(network.clone()))?);
        }
        match &mut update.kind {
            Some(Kind::Complete(all)) => all.endpoints.extend(changes.into_values().flatten()),
            Some(Kind::Difference(difference)) => {
                for (id, endpoint) in changes {
                    match endpoint {
                        Some(endpoint) => difference.set_endpoints.push(endpoint),
                        None => difference.removed_endpoints.push(id),
                    }
                }
            }
            Some(Kind::Gone(_)) | None => _ = self.0.remove(network),
        }
        Ok(())
    }
}

/// The tables of one network.
#[derive(Debug, Default)]
pub struct Decoder {
    nodes: Vec<Endpoint>,
    templates: Vec<Endpoint>,
    tasks: Vec<Row>,
}

impl Decoder {
    /// Returns `None` if the batch is malformed, or refers to a row that the tables lack.
    pub fn decode(&mut self, batch: Bytes) -> Option<Changes> {
        let mut batch = EndpointBatch::from_bytes(batch).ok()?;
        if batch.reset {
            *self = Self::default();
        }
        self.nodes.append(&mut batch.nodes);
        self.templates.append(&mut batch.templates);
        self.add_tasks(&batch)?;
        let set = batch.set_endpoints.into_iter().map(|endpoint| (endpoint.task_id.clone(), Some(endpoint)));
        let mut changes: Changes =
            set.chain(batch.removed_endpoints.into_iter().map(|id| (id, None))).collect();
        let mut number = 0;
        for change in batch.changes {
            number += change >> flags::BITS;
            let row = self.tasks.get(usize::try_from(number).ok()?)?;
            let (node, template) =
                (self.nodes.get(row.node as usize)?, self.templates.get(row.template as usize)?);
            let endpoint = row::join(node, template, &row.task, change);
            changes.insert(endpoint.task_id.clone(), (change & flags::REMOVED == 0).then_some(endpoint));
        }
        Some(changes)
    }

    fn add_tasks(&mut self, batch: &EndpointBatch) -> Option<()> {
        let (mut ids, mut addresses) = (&batch.task_ids[..], &batch.task_addresses[..]);
        let columns = batch.task_nodes.iter().zip(&batch.task_templates).zip(&batch.task_slots);
        for ((&node, &template), &slot) in columns {
            let families = self.templates.get(template as usize)?.addresses.iter();
            let own = families.map(|family| match family.parse().ok()? {
                IpAddr::V4(_) => take::<4>(&mut addresses).map(IpAddr::from),
                IpAddr::V6(_) => take::<16>(&mut addresses).map(IpAddr::from),
            });
            let task = TaskFields {
                id: u128::from_be_bytes(take(&mut ids)?),
                slot,
                addresses: own.collect::<Option<_>>()?,
            };
            self.tasks.push(Row { node, template, task });
        }
        (ids.is_empty() && addresses.is_empty()).then_some(())
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}
