//! Keeps track of what one node was sent, and decides on its next updates.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::model::{NetworkId, NodeId};
use proto::network::Moment;
use raft_store::{Commit, Tables};

use super::affected::{AffectedEntries, Entries};
use super::entry::Scope;
use super::feed::{Feed, Position};
use super::members;
use super::shared::Shared;
use super::update::{Content, PendingUpdate};
use crate::infra::nodes::fanout::PendingChanges;

/// An update costs a node much more than an endpoint in it: it visits each of its tasks on the network. At more than 200
/// changes a second, each pause is longer than the one before, until the node gets four updates a second.
const PAUSE_PER_CHANGE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(250);

/// The networks that a node was sent on one stream, and their changes since.
#[derive(Debug)]
pub struct SentNetworks {
    node: NodeId,
    /// The node has the capability for the compact directory.
    is_compact: bool,
    networks: BTreeMap<NetworkId, SentNetwork>,
    /// The networks that the node has from earlier streams, until this stream has sent its first response.
    earlier: Option<BTreeMap<NetworkId, Moment>>,
    /// The newest index that the node has seen on those streams.
    earlier_index: u64,
    needed: NeededNetworks,
    /// The number of changes to endpoints since the last pause.
    endpoint_changes: usize,
}

#[derive(Debug)]
struct SentNetwork {
    scope: Scope,
    /// The entries within the scope that may have changed.
    changed: Entries,
    position: Position,
    /// A commit has affected the network since its last update.
    is_affected: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NeededNetworks {
    Unchanged,
    /// The node may need other networks.
    Changed,
    /// Commits were missed: everything has to be sent again.
    Unknown,
}

impl SentNetworks {
    /// `earlier` has the networks that the node was sent on earlier streams, up to `earlier_index`.
    pub fn new(
        node: NodeId,
        is_compact: bool,
        earlier: BTreeMap<NetworkId, Moment>,
        earlier_index: u64,
    ) -> Self {
        Self {
            node,
            is_compact,
            networks: BTreeMap::new(),
            earlier: Some(earlier),
            earlier_index,
            needed: NeededNetworks::Changed,
            endpoint_changes: 0,
        }
    }

    /// Takes the next updates. The caller must send them.
    pub fn take_pending(&mut self, tables: &Tables, shared: &mut Shared) -> Vec<PendingUpdate> {
        let mut updates = match std::mem::replace(&mut self.needed, NeededNetworks::Unchanged) {
            NeededNetworks::Unchanged => Vec::new(),
            needed => self.change_networks(tables, needed == NeededNetworks::Unknown, shared),
        };
        for (network, sent) in self.networks.iter_mut().filter(|(_, sent)| sent.is_affected) {
            updates.extend(sent.take_changes(
                tables,
                network,
                shared.feed(network).filter(|_| self.is_compact),
            ));
        }
        updates
    }

    /// Returns the time for which changes are collected after the updates that were just taken.
    pub fn take_pause(&mut self) -> Duration {
        let changes = std::mem::take(&mut self.endpoint_changes);
        MAX_PAUSE.min(PAUSE_PER_CHANGE * changes.try_into().unwrap_or(u32::MAX))
    }

    /// Ends the networks that the node no longer needs, and begins the new ones. With `again`, it begins all of them.
    fn change_networks(&mut self, tables: &Tables, again: bool, shared: &mut Shared) -> Vec<PendingUpdate> {
        let needed = members::networks(tables, &self.node);
        let known = self.networks.keys().chain(self.earlier.iter().flat_map(BTreeMap::keys));
        let gone = known.filter(|network| !needed.contains(*network)).cloned();
        let mut updates = Vec::from_iter(gone.map(|network| PendingUpdate {
            network,
            content: Content::Gone,
            batches: Vec::new(),
        }));
        for (network, _) in self.networks.extract_if(.., |network, _| !needed.contains(network)) {
            shared.remove_reader(&network, &self.node);
        }
        for network in needed {
            let scope =
                if self.is_compact { Scope::compact(tables, &network, &self.node) } else { Scope::ALL };
            match self.networks.get(&network) {
                Some(sent) if sent.scope == scope && !again => continue,
                Some(_) => {}
                None => shared.add_reader(&network, &self.node),
            }
            updates.push(self.begin(tables, network, scope, shared));
        }
        self.earlier = None;
        updates
    }

    fn begin(
        &mut self,
        tables: &Tables,
        network: NetworkId,
        scope: Scope,
        shared: &mut Shared,
    ) -> PendingUpdate {
        let resumed = self.resume(tables, &network, shared);
        // The node's last manager may have sent it commits that the feed has not noted yet.
        let noted = shared.recent.now();
        let may_be_ahead =
            self.earlier.is_some() && self.earlier_index > noted.index && noted.mark != tables.moment().mark;
        let (mut batches, mut position) = (Vec::new(), 0);
        if let Some(feed) = shared.feed(&network).filter(|_| self.is_compact) {
            match resumed {
                Some(_) => feed.skip_to_end(tables),
                None if may_be_ahead => batches = feed.read_all_anew(tables),
                None => batches = feed.read_all(tables),
            }
            position = feed.end();
        }
        self.networks.insert(
            network.clone(),
            SentNetwork { scope, changed: Entries::default(), position, is_affected: false },
        );
        PendingUpdate { network, content: resumed.unwrap_or(Content::Complete(scope)), batches }
    }

    /// Returns the changes since the node's earlier stream, if they are known.
    fn resume(&self, tables: &Tables, network: &NetworkId, shared: &Shared) -> Option<Content> {
        if self.is_compact && tables.networks().ingress().is_some_and(|ingress| ingress.id == *network) {
            return None;
        }
        let then = self.earlier.as_ref()?.get(network)?;
        Some(Content::Resumed { changed: shared.recent.since(network, then)?, since: then.index })
    }
}

impl SentNetwork {
    fn take_changes(
        &mut self,
        tables: &Tables,
        network: &NetworkId,
        feed: Option<&mut Feed>,
    ) -> Option<PendingUpdate> {
        self.is_affected = false;
        let has_changed = self.changed != Entries::default();
        let mut content = Content::Changed(std::mem::take(&mut self.changed));
        let mut batches = Vec::new();
        if let Some(feed) = feed {
            match feed.read_from(tables, self.position) {
                Some(later) => batches = later,
                None => (content, batches) = (Content::Complete(self.scope), feed.read_all(tables)),
            }
            self.position = feed.end();
        }
        (has_changed || !batches.is_empty()).then(|| PendingUpdate {
            network: network.clone(),
            content,
            batches,
        })
    }
}

impl PendingChanges for SentNetworks {
    type Affected = AffectedEntries;
    type History = Shared;

    /// Well below the time for which a stopping task waits for the confirmations of other nodes.
    const MAX_WAIT: Duration = Duration::from_secs(2);

    fn can_wait(affected: &AffectedEntries) -> bool {
        affected.can_wait
    }

    fn affected(commit: &Commit) -> Option<AffectedEntries> {
        let affected = AffectedEntries::by(commit);
        (!affected.is_empty()).then_some(affected)
    }

    fn nodes<'a>(
        affected: &'a AffectedEntries,
        shared: &'a Shared,
    ) -> Option<impl Iterator<Item = &'a NodeId>> {
        let readers = affected.networks.keys().flat_map(|network| shared.readers(network));
        Some(BTreeSet::from_iter(readers.chain(&affected.nodes)).into_iter())
    }

    fn note(&mut self, node: &NodeId, affected: &AffectedEntries) -> bool {
        let mut is_affected = affected.nodes.contains(node);
        if is_affected && self.needed == NeededNetworks::Unchanged {
            self.needed = NeededNetworks::Changed;
        }
        for (network, sent) in &mut self.networks {
            if let Some(entries) = affected.networks.get(network) {
                sent.is_affected = true;
                self.endpoint_changes += entries.tasks.len();
                is_affected |= sent.changed.merge(entries, node, sent.scope);
            }
        }
        is_affected
    }

    fn resync(&mut self) {
        self.needed = NeededNetworks::Unknown;
    }

    fn close(&mut self, shared: &mut Shared) {
        std::mem::take(&mut self.networks)
            .keys()
            .for_each(|network| shared.remove_reader(network, &self.node));
    }
}
