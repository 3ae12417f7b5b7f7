//! The types that openraft is configured with.

pub(crate) mod codec;

use std::fmt;

use crate::ids::{RaftId, Term};
use crate::state::command::Command;
use crate::state::machine::Outcome;

openraft::declare_raft_types!(
    /// The group of managers. At most one of them leads in a term.
    pub(crate) Group:
        D = Command,
        R = Outcome,
        NodeId = RaftId,
        Node = Address,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, RaftId>,
        AsyncRuntime = crate::host::Runtime
);

pub(crate) type LeaderId = openraft::type_config::alias::CommittedLeaderIdOf<Group>;
pub(crate) type LogId = openraft::type_config::alias::LogIdOf<Group>;
pub(crate) type Vote = openraft::type_config::alias::VoteOf<Group>;
pub(crate) type Entry = openraft::type_config::alias::EntryOf<Group>;
pub(crate) type Payload = openraft::EntryPayload<Command, RaftId, Address>;
pub(crate) type Members = openraft::Membership<RaftId, Address>;
pub(crate) type StoredMembers = openraft::type_config::alias::StoredMembershipOf<Group>;
pub(crate) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<Group>;
pub(crate) type Metrics = openraft::RaftMetrics<Group>;
/// The part of the metrics that does not change with every entry.
pub(crate) type ServerMetrics = openraft::metrics::RaftServerMetrics<Group>;

pub(crate) fn log_id(term: Term, index: u64) -> LogId {
    LogId::new(term.0.into(), index)
}

pub(crate) fn term(log_id: &LogId) -> Term {
    Term(log_id.committed_leader_id().term)
}

/// The node of a member, and the address at which it listens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Address {
    pub node_id: String,
    /// host:port
    pub addr: String,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.node_id, self.addr)
    }
}
