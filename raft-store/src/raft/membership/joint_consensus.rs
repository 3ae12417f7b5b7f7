//! Commits changes of the membership, and completes a change whose leader died halfway.
//!
//! Joint consensus has two steps: first every decision needs majorities of both the old and the new voters, then only
//! of the new ones. A leader that finds only the first step in the log makes the second one, so that members that have
//! left are not needed any longer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::Error;
use crate::ids::RaftId;
use crate::raft::replica::Raft;
use crate::raft_types::{Address, StoredMembers};

/// The time limit of a change, which may have to send a snapshot.
pub(crate) const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

/// The time between two looks at a change in progress.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct CompleteJointConsensus {
    pub(crate) raft: Raft,
    pub(crate) raft_id: RaftId,
    /// Held during a change, which completes its own steps.
    pub(crate) changes: Arc<Semaphore>,
}

impl CompleteJointConsensus {
    pub(crate) async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.follow()).await;
    }

    async fn follow(&self) {
        let mut server_metrics = self.raft.server_metrics();
        loop {
            let is_due = {
                let server_metrics = server_metrics.borrow_and_update();
                server_metrics.current_leader == Some(self.raft_id)
                    && is_joint(&server_metrics.membership_config)
            };
            if !is_due {
                if server_metrics.changed().await.is_err() {
                    return;
                }
                continue;
            }
            let Ok(_turn) = self.changes.acquire().await else { return };
            if let Err(error) = complete(&self.raft).await {
                tracing::debug!(%error, "a change of the managers is not complete yet");
            }
            // The metrics show the change a moment later.
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn is_joint(members: &StoredMembers) -> bool {
    members.get_joint_config().len() > 1
}

/// Makes the second step of a change that an earlier leader has begun.
pub(crate) async fn complete(raft: &Raft) -> Result<(), Error> {
    if is_joint(&raft.metrics().borrow_watched().membership_config) {
        commit(raft, ChangeMembers::AddVoterIds(BTreeSet::new())).await?;
    }
    Ok(())
}

/// Commits one step of a change, after earlier steps are complete.
pub(crate) async fn commit(raft: &Raft, change: ChangeMembers<RaftId, Address>) -> Result<(), Error> {
    let deadline = Instant::now() + CHANGE_TIMEOUT;
    loop {
        let write = Box::pin(raft.change_membership(change.clone(), false));
        let Ok(result) = timeout_at(deadline, write).await else {
            return Err(Error::NoQuorum(CHANGE_TIMEOUT));
        };
        match result {
            Ok(_) => return Ok(()),
            Err(RaftError::Fatal(_)) => return Err(Error::Stopped),
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
            ))) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            Err(RaftError::APIError(
                ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_),
            )) => return Err(Error::NotLeader),
            Err(RaftError::APIError(error)) => return Err(Error::Refused(error.to_string())),
        }
    }
}
