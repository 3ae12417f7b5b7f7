//! The facts from which objects are judged.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto::model::{NodeCondition, NodeId};
use proto::stats::Usage;
use raft_store::{Member, View};

use super::certificates::NodeCertificates;
use crate::features::monitoring::stats::{Stats, Subject};

pub struct Snapshot {
    pub tables: View,
    /// Only for the answers that describe managers.
    pub members: Vec<Member>,
    pub has_leader: bool,
    /// The node of the manager that answers.
    pub(super) own_node: Option<NodeId>,
    /// The fault of the disk with this manager's Raft log.
    pub(super) store_condition: Option<NodeCondition>,
    pub stats: Arc<Stats>,
    pub(super) certificates: Arc<NodeCertificates>,
    pub now: SystemTime,
    /// This machine's time, by which certificates are judged. The swarm's time may be far ahead of it.
    pub wall_time: SystemTime,
    /// The lead of the swarm's time over the wall clock, while it is worth reporting.
    pub(super) time_gap: Option<Duration>,
}

impl Snapshot {
    pub fn usage(&self, subject: &Subject) -> Option<Usage> {
        self.stats.current(subject, &self.tables, self.now)
    }
}
