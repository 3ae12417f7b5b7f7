//! Makes a leader that can no longer write to its disk hand over the leadership before it stops.
//!
//! Raft stops at the first failed write, and the other managers would notice that only after an election timeout. So
//! the log does not report the error to Raft at once. To Raft the write is only slow, and it acknowledges nothing that
//! is not durable on a quorum. Meanwhile the leadership is handed over, as when a manager is shut down. When another
//! manager then requests votes, this one cannot write its vote and stops; the others are a quorum without it, or there
//! is none.
//!
//! Invariant: a failed write never counts as durable, and its error is reported to Raft after `HAND_OVER_TIMEOUT` at
//! the latest.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::leadership::transfer::Transfer;
use super::membership::{Error, voters};
use super::replica::Raft;
use crate::ids::RaftId;
use crate::raft_types::Metrics;
use crate::storage::disk_error_signal::HAND_OVER_TIMEOUT;
use crate::storage::log::Log;

pub(crate) struct StepDownOnDiskError {
    pub(crate) raft: Raft,
    pub(crate) raft_id: RaftId,
    pub(crate) log: Log,
    pub(crate) contact_timeout: Duration,
}

impl StepDownOnDiskError {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let disk_error = self.log.disk_error();
        let work = async {
            loop {
                disk_error.reported().await;
                let _ = timeout(HAND_OVER_TIMEOUT, self.hand_over()).await;
                disk_error.set_handled();
                self.log.report_errors();
            }
        };
        let _ = stop.run_until_cancelled(work).await;
    }

    async fn hand_over(&self) {
        if leads(&self.raft.metrics().borrow_watched().clone()) {
            tracing::warn!("this manager cannot write to its disk any more: handing over the leadership");
        }
        let transfer =
            Transfer { raft: &self.raft, raft_id: self.raft_id, contact_timeout: self.contact_timeout };
        // As long as there is time, another member may become reachable.
        while let Err(Error::NoSuccessor) = transfer.run(|metrics| !leads(metrics)).await {}
    }
}

/// Returns whether this member leads or is a candidate: the first entry of a new leader may fail before the metrics
/// show that it leads.
fn leads(metrics: &Metrics) -> bool {
    let stands = matches!(metrics.state, ServerState::Leader | ServerState::Candidate);
    metrics.running_state.is_ok() && stands && voters(metrics).len() > 1
}
