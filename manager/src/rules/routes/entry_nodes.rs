//! Says which nodes receive the requests for routes, and which of them can run the proxy.

use proto::capabilities::Capability;
use proto::model::{Node, NodeState};

use super::PORTS;

pub(crate) fn runs_proxy(node: &Node) -> bool {
    is_entry_node(node) && obstacle(node).is_none()
}

pub(crate) fn is_entry_node(node: &Node) -> bool {
    node.status.state != NodeState::Down && node.can(Capability::RoutingMesh) && !node.stays_out_of_routes()
}

/// Says why an entry node cannot run the proxy.
pub(crate) fn obstacle(node: &Node) -> Option<String> {
    if let Err(reason) = node.require(Capability::Routes) {
        return Some(format!("node {}: {reason}", node.name()));
    }
    node.taken_ports.iter().find(|taken| PORTS.contains(&taken.port)).map(|taken| taken.describe(node.name()))
}
