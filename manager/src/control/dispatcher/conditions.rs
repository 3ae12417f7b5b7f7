//! Stores the conditions that a node reports during its session.

use proto::model::{Node, NodeConditions, NodeId};
use raft_store::{Actor, Store};
use tonic::Status;

use crate::error::{Error, status};
use crate::rules::validate::limits;

/// A report that changes nothing writes nothing.
pub(super) async fn write(store: &Store, node: &NodeId, report: &str) -> Result<(), Status> {
    limits::length("conditions", report)?;
    let conditions = NodeConditions::parse(report);

    let updated = store.update(&Actor::System, |tx| {
        let mut node = Node::clone(tx.node(node).ok_or_else(|| Error::not_found("node", node))?);
        if node.conditions() != conditions
            && let Some(description) = &mut node.description
        {
            description.set_conditions(conditions);
            tx.update(node);
        }
        Ok(())
    });
    updated.await.map_err(status)
}
