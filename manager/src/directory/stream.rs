//! Keeps track of what one node was sent, and works out its next updates.

use std::collections::BTreeMap;

use proto::model::{NetworkId, NodeId};
use proto::network::network_update::Kind;
use proto::network::{Gone, Moment, NetworkDifference, NetworkUpdate};
use raft_store::{Commit, Tables};

use super::affected::{AffectedEntries, Entries};
use super::recent_changes::RecentChanges;
use super::{entry, members};
use crate::fanout::PendingChanges;

/// The networks that a node was sent on one stream, and their changes since.
#[derive(Debug)]
pub struct SentNetworks {
    node: NodeId,
    /// The networks that were sent, with the entries that may have changed since.
    networks: BTreeMap<NetworkId, Entries>,
    /// The networks that the node has from earlier streams, until this stream has sent something about them.
    earlier: BTreeMap<NetworkId, Moment>,
    needed: NeededNetworks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NeededNetworks {
    Unchanged,
    /// The node may need other networks.
    Changed,
    /// Commits were missed: everything has to be sent again.
    Unknown,
}

/// The next updates of a stream, without the content of their entries.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct PendingUpdates {
    /// Networks that the node does not need any more.
    gone: Vec<NetworkId>,
    complete: Vec<NetworkId>,
    /// Networks that the node has from an earlier stream: the changes since, and the index from which they follow.
    resumed: Vec<(NetworkId, Entries, u64)>,
    changed: Vec<(NetworkId, Entries)>,
}

impl SentNetworks {
    /// `earlier` has the networks that the node was sent on earlier streams.
    pub fn new(node: NodeId, earlier: BTreeMap<NetworkId, Moment>) -> Self {
        Self { node, networks: BTreeMap::new(), earlier, needed: NeededNetworks::Changed }
    }

    /// Takes the next updates. The caller must send them.
    pub fn take_pending(&mut self, tables: &Tables, recent: &RecentChanges) -> PendingUpdates {
        let mut pending = PendingUpdates::default();
        let needed = std::mem::replace(&mut self.needed, NeededNetworks::Unchanged);
        if needed != NeededNetworks::Unchanged {
            self.add_needed_networks(tables, needed == NeededNetworks::Unknown, recent, &mut pending);
        }
        for (network, entries) in &mut self.networks {
            if *entries != Entries::default() {
                pending.changed.push((network.clone(), std::mem::take(entries)));
            }
        }
        pending
    }

    fn add_needed_networks(
        &mut self,
        tables: &Tables,
        again: bool,
        recent: &RecentChanges,
        pending: &mut PendingUpdates,
    ) {
        let needed = members::networks(tables, &self.node);
        let gone = self.networks.extract_if(.., |network, _| !needed.contains(network));
        pending.gone = gone.map(|(network, _)| network).collect();
        let mut earlier = std::mem::take(&mut self.earlier);
        for network in needed {
            if !again && self.networks.contains_key(&network) {
                continue;
            }
            self.networks.insert(network.clone(), Entries::default());
            match earlier.remove(&network).and_then(|then| Some((recent.since(&network, &then)?, then))) {
                Some((entries, then)) => pending.resumed.push((network, entries, then.index)),
                None => pending.complete.push(network),
            }
        }
        pending.gone.extend(earlier.into_keys());
    }
}

impl PendingUpdates {
    /// Returns the updates with their content, for the node of the stream.
    pub fn updates(&self, tables: &Tables, node: &NodeId) -> Vec<NetworkUpdate> {
        let update = |network: &NetworkId, kind| NetworkUpdate {
            network_id: network.to_string(),
            index: tables.index(),
            confirm: is_awaited(tables, &kind),
            kind: Some(kind),
        };
        let gone = self.gone.iter().map(|network| update(network, Kind::Gone(Gone {})));
        let complete = self.complete.iter();
        let complete =
            complete.map(|network| update(network, Kind::Complete(entry::complete(tables, network, node))));
        let changed = self.changed.iter().map(|(network, entries)| {
            update(network, Kind::Difference(difference(tables, network, entries, node)))
        });
        let resumed = self.resumed.iter().map(|(network, entries, since)| {
            let difference =
                NetworkDifference { since: *since, ..difference(tables, network, entries, node) };
            let resumed = update(network, Kind::Difference(difference));
            // This manager does not know whether the node has confirmed the earlier updates.
            NetworkUpdate { confirm: resumed.confirm || has_leaving_task(tables, network), ..resumed }
        });
        gone.chain(complete).chain(resumed).chain(changed).collect()
    }
}

/// Returns whether a task waits until nodes have confirmed this update.
fn is_awaited(tables: &Tables, kind: &Kind) -> bool {
    let endpoints = match kind {
        Kind::Complete(all) => &all.endpoints,
        Kind::Difference(difference) => &difference.set_endpoints,
        Kind::Gone(_) => return false,
    };
    let mut tasks = endpoints.iter().filter(|endpoint| !endpoint.ready);
    tasks.any(|endpoint| {
        tables.task(&endpoint.task_id.as_str().into()).is_some_and(|task| entry::is_leaving(task))
    })
}

/// Returns whether a task on the network waits until nodes have confirmed that they do not connect to it any more.
fn has_leaving_task(tables: &Tables, network: &NetworkId) -> bool {
    tables.tasks_by_network(network).any(|task| entry::is_leaving(task))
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
        if tables.ingress_network().is_some_and(|ingress| ingress.id == *network) {
            match tables.service(service).and_then(|service| entry::ports(network, service)) {
                Some(ports) => difference.set_ports.push(ports),
                None => difference.removed_ports.push(service.to_string()),
            }
        }
    }
    for id in &entries.nodes {
        match tables.node(id).and_then(|node| entry::node_endpoint(network, node)) {
            Some(endpoint) => difference.set_nodes.push(endpoint),
            None => difference.removed_nodes.push(id.to_string()),
        }
    }
    if entries.nodes.contains(node) {
        difference.network = entry::attached_network(tables, network, node);
    }
    if entries.encryption.has(node) {
        difference.encryption = entry::encryption(tables, network, node);
    }
    difference
}

impl PendingChanges for SentNetworks {
    type Affected = AffectedEntries;
    type History = RecentChanges;

    fn affected(commit: &Commit) -> Option<AffectedEntries> {
        let affected = AffectedEntries::by(commit);
        (!affected.is_empty()).then_some(affected)
    }

    /// Only the streams know which networks they have sent.
    fn nodes(_: &AffectedEntries) -> Option<impl Iterator<Item = &NodeId>> {
        None::<std::iter::Empty<&NodeId>>
    }

    fn note(&mut self, node: &NodeId, affected: &AffectedEntries) -> bool {
        let mut is_affected = affected.nodes.contains(node);
        if is_affected && self.needed == NeededNetworks::Unchanged {
            self.needed = NeededNetworks::Changed;
        }
        for (network, entries) in &affected.networks {
            if let Some(known) = self.networks.get_mut(network) {
                is_affected |= known.merge(entries, node);
            }
        }
        is_affected
    }

    fn resync(&mut self) {
        self.needed = NeededNetworks::Unknown;
    }
}
