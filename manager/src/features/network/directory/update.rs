//! Fills in the content of an update that `stream` has decided to send.

use proto::model::{NetworkId, NodeId};
use proto::network::network_update::Kind;
use proto::network::{Gone, NetworkDifference, NetworkUpdate};
use raft_store::Tables;

use super::affected::Entries;
use super::entry::{self, Scope};
use super::feed::Batch;
use super::routing;

#[derive(Debug)]
pub struct PendingUpdate {
    pub network: NetworkId,
    pub content: Content,
    pub batches: Vec<Batch>,
}

#[derive(Debug)]
pub enum Content {
    /// The node does not need the network any more.
    Gone,
    Complete(Scope),
    /// The node has the network from an earlier stream, up to the index `since`.
    Resumed {
        changed: Entries,
        since: u64,
    },
    Changed(Entries),
}

impl PendingUpdate {
    pub fn build(self, tables: &Tables, node: &NodeId) -> NetworkUpdate {
        let Self { network, content, batches } = self;
        let mut confirm = batches.iter().any(|batch| batch.is_awaited);
        let kind = match content {
            Content::Gone => Kind::Gone(Gone {}),
            Content::Complete(scope) => Kind::Complete(entry::complete(tables, &network, node, scope)),
            Content::Changed(changed) => Kind::Difference(difference(tables, &network, &changed, node)),
            Content::Resumed { changed, since } => {
                // This manager does not know whether the node has confirmed the earlier updates.
                confirm |= has_leaving_task(tables, &network);
                Kind::Difference(NetworkDifference { since, ..difference(tables, &network, &changed, node) })
            }
        };
        NetworkUpdate {
            network_id: network.into(),
            index: tables.index(),
            confirm: confirm || is_awaited(tables, &kind),
            kind: Some(kind),
            endpoint_batches: batches.into_iter().map(|batch| batch.bytes).collect(),
        }
    }
}

/// Returns whether a task or an ACME order waits until nodes have confirmed this update.
fn is_awaited(tables: &Tables, kind: &Kind) -> bool {
    let (endpoints, ports) = match kind {
        Kind::Complete(all) => (&all.endpoints, &all.ports),
        Kind::Difference(difference) => (&difference.set_endpoints, &difference.set_ports),
        Kind::Gone(_) => return false,
    };
    endpoints.iter().any(|endpoint| entry::is_awaited(tables, endpoint))
        || ports.iter().any(routing::has_challenge)
}

/// Returns whether a task on the network waits until nodes have confirmed that they do not connect to it any more.
fn has_leaving_task(tables: &Tables, network: &NetworkId) -> bool {
    tables.tasks().by_network(network).any(|task| entry::is_leaving(task))
}

fn difference(tables: &Tables, network: &NetworkId, entries: &Entries, node: &NodeId) -> NetworkDifference {
    let mut difference = NetworkDifference::default();
    for task in &entries.tasks {
        match entry::endpoint_of(tables, network, task) {
            Some(endpoint) => difference.set_endpoints.push(endpoint),
            None => difference.removed_endpoints.push(task.to_string()),
        }
    }
    for service in &entries.services {
        match entry::virtual_ip_of(tables, network, service) {
            Some(vip) => difference.set_virtual_ips.push(vip),
            None => difference.removed_virtual_ips.push(service.to_string()),
        }
        if tables.networks().ingress().is_some_and(|ingress| ingress.id == *network) {
            match tables.service(service).and_then(|service| entry::ports(tables, network, service, node)) {
                Some(ports) => difference.set_ports.push(ports),
                None => difference.removed_ports.push(service.to_string()),
            }
        }
    }
    for id in &entries.policies {
        match tables.service(id) {
            Some(service) => difference.set_policies.push(entry::policy(tables, network, service)),
            None => difference.removed_policies.push(id.to_string()),
        }
    }
    difference.default_policy =
        entries.has_default_policy.then(|| entry::default_policy(tables, network).into());
    for id in &entries.nodes {
        match tables.node(id).and_then(|node| entry::node_endpoint(network, node)) {
            Some(endpoint) => difference.set_nodes.push(endpoint),
            None => difference.removed_nodes.push(id.to_string()),
        }
    }
    if entries.nodes.contains(node) {
        difference.network = entry::attached_network(tables, network, node);
    }
    if entries.has_proxy_settings {
        difference.proxy_settings = routing::settings(tables, network, node);
    }
    if entries.encryption.has(node) {
        difference.encryption = entry::encryption(tables, network, node);
    }
    difference
}
