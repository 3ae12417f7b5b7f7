//! Replaces the data key on disk while the store is in use.
//!
//! After `DataKey::replace_envelopes` everything is written with the new key. Files with the old key are replaced as
//! old files always are: a snapshot is taken, the log is purged up to it, and older snapshots are removed. Then the old
//! key is removed too. The key file shows that this is in progress, so that it continues after a restart.
//!
//! Invariant: a key is removed only when no file that is still in use needs it.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::storage::RaftStateMachine as _;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::replica::{Raft, Replica, RetireError};
use super::transport::IncomingSnapshots;
use crate::raft_types::LogId;
use crate::storage::key::DataKey;
use crate::storage::log::Log;

/// The time between two checks of the files that still need the old key.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time until the next attempt after an error, such as a full disk.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("cannot write the log or a snapshot")]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Retire(#[from] RetireError),
    #[error("the store stops")]
    Stopped,
}

pub(crate) struct Rekey {
    pub(crate) raft: Raft,
    pub(crate) key: DataKey,
    pub(crate) log: Log,
    pub(crate) replica: Replica,
    pub(crate) incoming: Arc<IncomingSnapshots>,
    /// Notifies of a new key.
    pub(crate) begun: Arc<Notify>,
}

impl Rekey {
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let work = async {
            loop {
                while self.key.is_changing() {
                    match self.finish().await {
                        Ok(()) => {
                            tracing::info!("the log and the snapshots are encrypted with the new data key");
                        }
                        Err(Error::Stopped) => return,
                        Err(error) => {
                            let cause = std::error::Error::source(&error).map(ToString::to_string);
                            tracing::warn!(%error, cause, "cannot replace files that need the old data key: retrying in 10 s");
                            sleep(RETRY_INTERVAL).await;
                        }
                    }
                }
                self.begun.notified().await;
            }
        };
        let _ = stop.run_until_cancelled(work).await;
    }

    async fn finish(&mut self) -> Result<(), Error> {
        let epoch = self.key.epoch();
        // The barrier waits for entries that were being written when the key changed.
        self.log.barrier().await?;
        while self.log.oldest_epoch() < epoch {
            self.purge_applied().await?;
            sleep(POLL_INTERVAL).await;
        }
        // Files in progress are finished with the key that they were begun with.
        self.incoming.forget_before(epoch).await;
        while self.key.is_pinned_before(epoch) {
            sleep(POLL_INTERVAL).await;
            self.incoming.forget_before(epoch).await;
        }
        loop {
            self.replica.get_snapshot_builder().await.build().await?;
            let (replica, key) = (self.replica.clone(), self.key.clone());
            let retire = move || replica.retire(&key, epoch);
            // A snapshot from a leader that is being installed may be newer, and have the old key.
            if tokio::task::spawn_blocking(retire).await.map_err(|_| Error::Stopped)?? {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Takes a snapshot, and purges all applied entries.
    async fn purge_applied(&self) -> Result<(), Error> {
        let (applied, snapshot) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.last_applied.map_or(0, |last| last.index), metrics.snapshot)
        };
        let reached = |at: Option<LogId>| at.is_some_and(|at| at.index >= applied);
        // Entries that are not committed cannot be purged, however many snapshots there are.
        if !reached(snapshot) {
            self.raft.trigger().snapshot().await.map_err(|_| Error::Stopped)?;
        }
        let wait = || self.raft.wait(Some(RETRY_INTERVAL));
        if wait().metrics(|metrics| reached(metrics.snapshot), "a snapshot").await.is_ok() {
            self.raft.trigger().purge_log(applied).await.map_err(|_| Error::Stopped)?;
            // A leader purges once it has sent the entries that it is sending. The caller tries again if that takes too
            // long.
            let _ = wait().metrics(|metrics| reached(metrics.purged), "a purged log").await;
        }
        Ok(())
    }
}
