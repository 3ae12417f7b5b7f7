//! Drains a node together with its volumes. The queued moves are all that the store keeps of such a drain.

use proto::capabilities::Capability;
use proto::model::{Availability, Node, NodeId, NodeState, OperationId, OperationState};
use raft_store::Transaction;

use super::{lifecycle, moving};
use crate::error::Error;
use crate::objects::placement;
use crate::volumes::group;

pub(super) fn start(
    tx: &mut Transaction,
    id: &NodeId,
    options: moving::Options,
) -> Result<Vec<OperationId>, Error> {
    let mut node = Node::clone(tx.node(id).ok_or_else(|| Error::not_found("node", id))?);
    let groups = group::on_node(tx, id)?;
    if !groups.is_empty() {
        check_can_send(&node)?;
    }

    node.spec.availability = Availability::Drain;
    tx.update(node);
    groups.iter().map(|group| moving::start_with(tx, group, None, options)).collect()
}

fn check_can_send(node: &Node) -> Result<(), Error> {
    let obstacle = if node.status.state == NodeState::Down {
        placement::condition(node).to_owned()
    } else if !node.can(Capability::VolumeCopies) {
        format!("runs {}", node.software())
    } else {
        return Ok(());
    };
    Err(Error::Precondition(format!("node {} {obstacle}, so it cannot send its volumes", node.name())))
}

/// Cancels the moves that have not left the node yet.
pub fn cancel(tx: &mut Transaction, node: &NodeId, reason: &str) {
    let moves = tx.base().volume_operations().unfinished().filter(|it| it.drained_node() == Some(node));
    for operation in Vec::from_iter(moves.filter(|it| it.state != OperationState::Switched).cloned()) {
        lifecycle::cancel(tx, &operation, reason);
    }
}
