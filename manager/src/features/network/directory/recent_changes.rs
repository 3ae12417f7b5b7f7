//! Remembers the latest changes of each network, so that a node that connects again, or comes from another manager, is
//! sent only those.
//!
//! Every manager keeps them in memory, from its own feed of commits, up to a limit. Only the ids of changed entries are
//! kept; their content is read from the store.
//!
//! Invariant: changes since a moment are returned only if every commit after it was recorded, and the moment belongs to
//! the history of this swarm. Otherwise the node is sent everything.

use std::collections::VecDeque;

use proto::model::{NetworkId, NodeId, ServiceId, TaskId};
use proto::network::Moment;
use raft_store::{Commit, Tables};

use super::affected::{AffectedEntries, Entries};
use super::handover::Recipients;
use crate::infra::nodes::fanout::History;

/// With the limit for entries, this bounds the memory to some MiB.
const MAX_COMMITS: usize = 16_384;
const MAX_ENTRIES: usize = 65_536;

#[derive(Debug, Default)]
pub struct RecentChanges {
    /// The moment before the first of the commits.
    horizon: Moment,
    commits: VecDeque<RecordedCommit>,
    /// The number of entries in all commits.
    entry_count: usize,
}

#[derive(Debug)]
struct RecordedCommit {
    moment: Moment,
    entries: Box<[(NetworkId, ChangedEntry)]>,
}

#[derive(Debug)]
enum ChangedEntry {
    Task(TaskId),
    Service(ServiceId),
    Node(NodeId),
    Encryption,
    Policy(ServiceId),
    DefaultPolicy,
    ProxySettings,
}

pub fn moment(tables: &Tables) -> Moment {
    wire(&tables.moment())
}

const fn wire(moment: &raft_store::Moment) -> Moment {
    Moment { index: moment.index, mark: moment.mark }
}

impl RecentChanges {
    /// The last moment up to which every commit was recorded.
    pub fn now(&self) -> Moment {
        self.commits.back().map_or(self.horizon, |last| last.moment)
    }

    /// Returns the entries of the network that may have changed since then. None if the commits since then are not
    /// known.
    pub fn since(&self, network: &NetworkId, then: &Moment) -> Option<Entries> {
        if then.index < self.horizon.index || then.index > self.now().index {
            return None;
        }
        let next = self.commits.partition_point(|commit| commit.moment.index <= then.index);
        let known = next.checked_sub(1).map_or(self.horizon, |last| self.commits[last].moment);
        if known.mark != then.mark {
            return None;
        }
        let mut entries = Entries::default();
        for (_, what) in
            self.commits.range(next..).flat_map(|commit| &commit.entries).filter(|(of, _)| of == network)
        {
            match what {
                ChangedEntry::Task(task) => _ = entries.tasks.insert(task.clone()),
                ChangedEntry::Service(service) => _ = entries.services.insert(service.clone()),
                ChangedEntry::Node(node) => _ = entries.nodes.insert(node.clone()),
                ChangedEntry::Policy(service) => _ = entries.policies.insert(service.clone()),
                ChangedEntry::DefaultPolicy => entries.has_default_policy = true,
                ChangedEntry::ProxySettings => entries.has_proxy_settings = true,
                ChangedEntry::Encryption => entries.encryption = Recipients::All,
            }
        }
        Some(entries)
    }
}

impl History for RecentChanges {
    type Affected = AffectedEntries;

    fn restart(&mut self, view: &Tables) {
        *self = Self { horizon: moment(view), ..Self::default() };
    }

    /// If the commit combines several entries of the log, its changes are recorded with the last of them. A node that
    /// has some of the changes already is sent them again.
    fn record(&mut self, commit: &Commit, affected: Option<&AffectedEntries>) {
        let Some((last, earlier)) = commit.moments.split_last() else { return };
        let nothing = |moment| RecordedCommit { moment: wire(moment), entries: Box::default() };
        self.commits.extend(earlier.iter().map(nothing));
        let entries: Box<[_]> = affected.into_iter().flat_map(changed_entries).collect();
        self.entry_count += entries.len();
        self.commits.push_back(RecordedCommit { moment: wire(last), entries });
        while self.commits.len() > MAX_COMMITS || self.entry_count > MAX_ENTRIES {
            let Some(oldest) = self.commits.pop_front() else { return };
            self.entry_count -= oldest.entries.len();
            self.horizon = oldest.moment;
        }
    }
}

fn changed_entries(affected: &AffectedEntries) -> impl Iterator<Item = (NetworkId, ChangedEntry)> {
    affected.networks.iter().flat_map(|(network, entries)| {
        let tasks = entries.tasks.iter().cloned().map(ChangedEntry::Task);
        let services = entries.services.iter().cloned().map(ChangedEntry::Service);
        let nodes = entries.nodes.iter().cloned().map(ChangedEntry::Node);
        // The recipients are not recorded: some nodes are sent more than they need.
        let encryption = (entries.encryption != Recipients::None).then_some(ChangedEntry::Encryption);
        tasks
            .chain(services)
            .chain(nodes)
            .chain(encryption)
            .chain(entries.policies.iter().cloned().map(ChangedEntry::Policy))
            .chain(entries.has_default_policy.then_some(ChangedEntry::DefaultPolicy))
            .chain(entries.has_proxy_settings.then_some(ChangedEntry::ProxySettings))
            .map(|what| (network.clone(), what))
    })
}
