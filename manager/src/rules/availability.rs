//! Says whether a node may be given tasks, whatever they need.

use proto::model::{Availability, Membership, Node, NodeCondition, NodeState};
use raft_store::Tables;

/// Returns whether the node is ready, active and accepted and its disk works, so that it may be given new
/// tasks.
pub fn accepts_tasks(view: &Tables, node: &Node) -> bool {
    node.status.state == NodeState::Ready
        && view.nodes().availability(node) == Availability::Active
        && node.spec.membership == Membership::Accepted
        && node.conditions().blocking().is_none()
}

/// Completes a sentence about a node with the reason why it accepts no tasks, or with "is ready".
pub fn condition(node: &Node) -> &'static str {
    match (node.status.state, node.spec.availability) {
        (NodeState::Down, _) => "is down",
        _ if node.is_shutting_down() => "is shutting down",
        (_, Availability::Drain) => "is drained",
        (_, Availability::Pause) => "is paused",
        (NodeState::Disconnected | NodeState::Unknown, _) => "is disconnected",
        _ if node.spec.membership != Membership::Accepted => "is not accepted",
        (NodeState::Ready, Availability::Active) => {
            node.conditions().blocking().map_or("is ready", NodeCondition::cause)
        }
    }
}
