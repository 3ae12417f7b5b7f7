//! The status in which a manager's node records its membership in the Raft group.

use std::net::IpAddr;

use proto::model::{ManagerStatus, Node, Reachability};
use raft_store::RaftId;

/// The status that is stored in a manager's node. The leader and the reachability are not stored: the API gets them
/// from the group.
pub fn manager_status(raft_id: RaftId, addr: String) -> ManagerStatus {
    ManagerStatus { raft_id, addr, leader: false, reachability: Reachability::Unknown, lag: None }
}

/// The node with another manager status. If its session is with its own manager, the node's address was taken from the
/// earlier status, and follows the new one.
pub fn with_status(node: &Node, manager: Option<ManagerStatus>) -> Node {
    let mut changed = Node { manager, ..node.clone() };
    let is_from_status = match &node.manager {
        Some(earlier) => earlier.host() == node.status.addr,
        None => node.status.addr.parse().is_ok_and(|addr: IpAddr| addr.is_loopback()),
    };
    if let Some(manager) = changed.manager.as_ref().filter(|_| is_from_status) {
        changed.status.addr = manager.host().to_owned();
    }
    changed
}
