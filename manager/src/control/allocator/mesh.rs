//! Plans which nodes are attached to the ingress network: all that may be, while a service or a task uses it.

use std::sync::Arc;

use ipnet::IpNet;
use proto::capabilities::Capability;
use proto::model::{Attachment, Hosts, MESH_NODE_ADDRESSES, Network, NetworkId, Node, NodeState};
use raft_store::{Change, Object, Tables};

use super::Action;
use crate::infra::reconcile::versions;

/// Returns whether the change may attach or detach a node.
pub(super) fn is_affected(change: &Change, view: &Tables) -> bool {
    let Some(network) = view.networks().ingress() else { return false };
    match change.object() {
        Object::Network(changed) => changed.id == network.id,
        Object::Service(_) => {
            let (before, after) = versions(change, Object::as_service);
            before.and_then(|service| service.endpoint.ingress.as_ref())
                != after.and_then(|service| service.endpoint.ingress.as_ref())
        }
        Object::Task(task) => {
            let is_last_user = view.services().by_network(&network.id).next().is_none();
            is_last_user && task.attachments.iter().any(|attachment| attachment.network == network.id)
        }
        Object::Node(_) => {
            let (before, after) = versions(change, Object::as_node);
            let state = |node: &Arc<Node>| (may_join(node, network), node.status.state);
            before.map(state) != after.map(state)
        }
        _ => false,
    }
}

pub(super) fn plan(view: &Tables) -> Vec<Action> {
    let Some(network) = view.networks().ingress().filter(|network| network.state.is_some()) else {
        return Vec::new();
    };
    let is_used = is_used(view, &network.id);
    let addresses = MESH_NODE_ADDRESSES.into_iter().flat_map(|block| {
        let hosts = Hosts::of_net(&block).after(view.cursors().last_address(&network.id, &block));
        hosts.filter_map(move |address| IpNet::new(address, block.prefix_len()).ok())
    });
    let mut free = addresses.filter(|address| view.addresses().owner(&network.id, address.addr()).is_none());
    let action = |node: &Arc<Node>| {
        let attachments = match (is_used && may_join(node, network), node.attachment(&network.id)) {
            (true, None) => vec![attachment(&network.id, free.next()?)],
            (false, Some(_)) => Vec::new(),
            _ => return None,
        };
        Some(Action::AttachNode { node: node.id.clone(), attachments })
    };
    view.nodes().iter().filter_map(action).collect()
}

/// The tasks of a removed service finish their connections through the mesh, unless their node is down.
fn is_used(view: &Tables, network: &NetworkId) -> bool {
    let mut with_tasks = view.tasks().placed().nodes_on(network).filter_map(|node| view.node(node));
    view.services().by_network(network).next().is_some()
        || with_tasks.any(|node| node.status.state != NodeState::Down)
}

/// A node that is down or drained stays in the mesh: the first loses nothing by it, and the second still has clients.
fn may_join(node: &Node, network: &Network) -> bool {
    node.description.is_some()
        && node.can(Capability::RoutingMesh)
        && !node.stays_out_of_mesh()
        && (node.can_encrypt() || !network.is_encrypted())
        && (node.has_ipv6() || !network.spec.ipv6)
}

fn attachment(network: &NetworkId, address: IpNet) -> Attachment {
    Attachment {
        network: network.clone(),
        addresses: vec![address],
        aliases: Vec::new(),
        options: Default::default(),
    }
}
