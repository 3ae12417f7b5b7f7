//! Hands the leadership to another manager: when the leader is shut down or removed, when it cannot write to its disk,
//! and on request.

use std::time::Duration;

use openraft::metrics::WaitError;

use crate::ids::RaftId;
use crate::raft::membership::{self, Error, Member};
use crate::raft::replica::Raft;
use crate::raft_types::Metrics;

/// The time after which the request to the successor is repeated if it has not taken over. An election takes less.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Transfer<'a> {
    pub(crate) raft: &'a Raft,
    pub(crate) raft_id: RaftId,
    /// The silence after which a member cannot become the leader.
    pub(crate) contact_timeout: Duration,
}

impl Transfer<'_> {
    /// Asks the reachable voter with the most complete log to lead, until the metrics of this member show that the
    /// transfer `is_over`. Returns those metrics.
    ///
    /// # Errors
    /// No other voter was reachable for as long as `contact_timeout`, or Raft has stopped.
    pub(crate) async fn run(
        &self,
        is_over: impl Fn(&Metrics) -> bool + Send + Sync,
    ) -> Result<Metrics, Error> {
        loop {
            // A new leader has not heard from the others yet, and does not know which of them can take over.
            let settled = |metrics: &Metrics| is_over(metrics) || self.successor(metrics).is_some();
            let metrics = self.raft.wait(Some(self.contact_timeout)).metrics(settled, "a successor").await;
            let metrics = metrics.map_err(|error| match error {
                WaitError::Timeout(..) => Error::NoSuccessor,
                WaitError::ShuttingDown => Error::Stopped,
            })?;
            if is_over(&metrics) {
                return Ok(metrics);
            }
            let Some(successor) = self.successor(&metrics) else { continue };
            tracing::info!("asking node {} to take over the leadership", successor.node_id);
            self.raft.trigger().transfer_leader(successor.raft_id).await.map_err(|_| Error::Stopped)?;
            // A successor that lacks an entry, or misses the message, does nothing, so the request is repeated.
            let over = self.raft.wait(Some(RETRY_INTERVAL)).metrics(&is_over, "another leader").await;
            if let Ok(metrics) = over {
                return Ok(metrics);
            }
        }
    }

    fn successor(&self, metrics: &Metrics) -> Option<Member> {
        let members = membership::members(metrics, self.raft_id, Some(self.raft_id), self.contact_timeout);
        membership::successor(members, self.raft_id)
    }
}
