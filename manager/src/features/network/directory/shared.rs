//! The state that all directory streams of a manager share: the recent changes, and each network's readers and feed.

use std::collections::BTreeMap;

use proto::model::{NetworkId, NodeId};
use raft_store::{Commit, Tables};

use super::affected::AffectedEntries;
use super::feed::Feed;
use super::recent_changes::RecentChanges;
use crate::infra::nodes::fanout::History;

#[derive(Debug, Default)]
pub struct Shared {
    pub recent: RecentChanges,
    /// Only the networks that have a reader.
    networks: BTreeMap<NetworkId, Network>,
}

#[derive(Debug)]
struct Network {
    /// The number of streams of each node. A new stream may begin before the one that it replaces has ended.
    readers: BTreeMap<NodeId, usize>,
    feed: Feed,
}

impl Shared {
    pub fn add_reader(&mut self, network: &NetworkId, node: &NodeId) {
        let new = || Network { readers: BTreeMap::new(), feed: Feed::new(network.clone()) };
        let network = self.networks.entry(network.clone()).or_insert_with(new);
        *network.readers.entry(node.clone()).or_default() += 1;
    }

    pub fn remove_reader(&mut self, network: &NetworkId, node: &NodeId) {
        let Some(Network { readers, .. }) = self.networks.get_mut(network) else { return };
        match readers.get_mut(node) {
            Some(streams @ 2..) => *streams -= 1,
            _ => _ = readers.remove(node),
        }
        if readers.is_empty() {
            self.networks.remove(network);
        }
    }

    pub fn readers(&self, network: &NetworkId) -> impl Iterator<Item = &NodeId> {
        self.networks.get(network).into_iter().flat_map(|network| network.readers.keys())
    }

    /// `None` if the network has no reader.
    pub fn feed(&mut self, network: &NetworkId) -> Option<&mut Feed> {
        self.networks.get_mut(network).map(|network| &mut network.feed)
    }
}

impl History for Shared {
    type Affected = AffectedEntries;

    fn restart(&mut self, view: &Tables) {
        self.recent.restart(view);
        self.networks.values_mut().for_each(|network| network.feed.restart());
    }

    fn record(&mut self, commit: &Commit, affected: Option<&AffectedEntries>) {
        self.recent.record(commit, affected);
        for (network, entries) in affected.into_iter().flat_map(|affected| &affected.networks) {
            if let Some(feed) = self.feed(network) {
                feed.note(&entries.tasks);
            }
        }
    }
}
