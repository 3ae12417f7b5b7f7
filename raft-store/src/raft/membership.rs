//! The members of the Raft group as its metrics show them, and which of them can lead next.
//!
//! `joint_consensus` commits changes of the membership, and `membership_change` decides which changes are sensible.

pub(crate) mod joint_consensus;

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::Instant as _;
use proto::model::{NodeId, Reachability};

use crate::ids::RaftId;
use crate::raft_types::{Address, Metrics};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub raft_id: RaftId,
    pub node_id: NodeId,
    /// host:port
    pub addr: String,
    /// False for a learner, which has not caught up yet.
    pub voter: bool,
    pub leader: bool,
    /// The leader knows it for all members, the others only for themselves and for the leader.
    pub reachability: Reachability,
    /// The number of entries that the member does not have yet. Only the leader knows it.
    pub lag: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("this manager is not the leader")]
    NotLeader,
    #[error("the swarm does not have a leader (waited {} s): most managers must be up and reach each other", .0.as_secs())]
    NoQuorum(Duration),
    #[error("manager {addr} cannot be reached from the leader: {reason}")]
    Unreachable { addr: String, reason: String },
    #[error("node {found} listens at {addr}, not node {expected}: check the advertised address")]
    OtherNode { addr: String, found: String, expected: NodeId },
    #[error("manager {addr} has not caught up within {} s", .after.as_secs())]
    Behind { addr: String, after: Duration },
    #[error("the last manager cannot be removed")]
    LastManager,
    #[error(
        "without this manager {left} of {of} managers would be reachable, {needed} are needed: \
         bring another one back first"
    )]
    LosesQuorum { left: usize, of: usize, needed: usize },
    #[error("no other manager is ready to lead")]
    NoSuccessor,
    /// The reason that the leader gave.
    #[error("{0}")]
    Refused(String),
    #[error("this manager has stopped: use another one, or see \"swarmctl info\"")]
    Stopped,
}

pub(crate) fn voters(metrics: &Metrics) -> BTreeSet<RaftId> {
    metrics.membership_config.voter_ids().collect()
}

/// Returns the members as the member `me` sees them while it follows `leads`.
pub(crate) fn members(
    metrics: &Metrics,
    me: RaftId,
    leads: Option<RaftId>,
    reachable_within: Duration,
) -> Vec<Member> {
    let voters = voters(metrics);
    let last = metrics.last_log_index.unwrap_or_default();
    let member = |(raft_id, address): (&RaftId, &Address)| {
        let leader = leads == Some(*raft_id);
        let last_answer = metrics.heartbeat.as_ref().and_then(|last| last.get(raft_id).copied().flatten());
        let reachability = match (&metrics.heartbeat, last_answer) {
            _ if *raft_id == me => Reachability::Reachable,
            (None, _) if leader => Reachability::Reachable,
            (None, _) => Reachability::Unknown,
            (Some(_), Some(at)) if at.elapsed() <= reachable_within => Reachability::Reachable,
            (Some(_), _) => Reachability::Unreachable,
        };
        let matched = metrics.replication.as_ref().map(|r| r.get(raft_id).copied().flatten());
        Member {
            raft_id: *raft_id,
            node_id: address.node_id.as_str().into(),
            addr: address.addr.clone(),
            voter: voters.contains(raft_id),
            leader,
            reachability,
            lag: matched.map(|matched| last.saturating_sub(matched.map_or(0, |matched| matched.index))),
        }
    };
    metrics.membership_config.nodes().map(member).collect()
}

/// Returns the reachable voter with the most complete log, except for `me`.
pub(crate) fn successor(members: Vec<Member>, me: RaftId) -> Option<Member> {
    let reachable = |m: &Member| m.voter && m.raft_id != me && m.reachability == Reachability::Reachable;
    members.into_iter().filter(reachable).min_by_key(|m| m.lag.unwrap_or(u64::MAX))
}
