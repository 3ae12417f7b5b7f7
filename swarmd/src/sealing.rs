//! Seals what a manager keeps on disk with the swarm's unlock key, and follows its changes.
//!
//! The cluster object has the current unlock key. When it changes, first the data key is sealed with both keys, then
//! the node's key with the new one, and last the data key with the new one only. So after a crash at any moment there
//! is one key that opens all files. The formats of sealed files belong to `identity` and `raft_store`.

use std::sync::Arc;
use std::time::Duration;

use identity::{CertificateDir, UnlockKey};
use proto::model::Cluster;
use proto::with_causes;
use raft_store::{Seal, Store};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

use crate::error::Error;

/// The pause after a failure, such as a full disk.
const RETRY: Duration = Duration::from_secs(5);
const PURPOSE: &[u8] = b"data-key";

/// Seals the replica's data key.
struct DataKeySeal(UnlockKey);

impl Seal for DataKeySeal {
    fn seal(&self, plaintext: &[u8]) -> Vec<u8> {
        self.0.seal(PURPOSE, plaintext)
    }

    fn open(&self, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        self.0.open(PURPOSE, sealed)
    }
}

pub fn seal(key: Option<UnlockKey>) -> Option<Arc<dyn Seal>> {
    key.map(|key| Arc::new(DataKeySeal(key)) as Arc<dyn Seal>)
}

pub struct Sealing {
    pub store: Store,
    pub certificates: CertificateDir,
}

/// The next unlock key, and the version of the cluster object that has it.
struct Change {
    key: Option<UnlockKey>,
    version: u64,
}

impl Sealing {
    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let _ = stop.run_until_cancelled(self.follow()).await;
    }

    async fn follow(&self) {
        loop {
            // A watch that falls behind begins anew.
            let mut watch = self.store.watch_except_new_data();
            let mut cluster = watch.view.cluster().cloned();
            loop {
                if let Some(change) = cluster.and_then(|cluster| self.plan(&cluster)) {
                    self.apply(change).await;
                }
                let Ok(commit) = watch.next().await else { break };
                cluster = commit.view.cluster().cloned();
            }
        }
    }

    /// Returns none if the files are sealed as the cluster object says, or if it is older than the last change.
    fn plan(&self, cluster: &Cluster) -> Option<Change> {
        let wanted = cluster.unlock_key.as_ref().map(|key| UnlockKey::from_bytes(key.expose()));
        // A malformed key, perhaps from another version of the program, must not remove the seal.
        let key = wanted.transpose().ok()?;
        let (current, last_version) = self.certificates.unlock_key();
        let is_same = match (&current, &key) {
            (None, None) => true,
            (Some(current), Some(key)) => current.matches(key),
            _ => false,
        };
        let version = cluster.meta.version;
        (!is_same && version > last_version).then_some(Change { key, version })
    }

    async fn apply(&self, change: Change) {
        while let Err(error) = self.try_apply(&change).await {
            tracing::error!(
                error = with_causes(&error),
                "cannot seal this manager's keys; it is tried again"
            );
            tokio::time::sleep(RETRY).await;
        }
        let locked = if change.key.is_some() { "sealed with the swarm's unlock key" } else { "not sealed" };
        tracing::info!("this manager's keys on disk are {locked}");
    }

    async fn try_apply(&self, change: &Change) -> Result<(), Error> {
        failpoint::reached("seal: data key with both");
        self.store.seal_also(seal(change.key.clone())).await?;
        failpoint::reached("seal: node key");
        let (certificates, key, version) = (self.certificates.clone(), change.key.clone(), change.version);
        let sealing = tokio::task::spawn_blocking(move || certificates.seal(key, version));
        sealing.await.map_err(|_| Error::Stopping)??;
        failpoint::reached("seal: data key");
        self.store.seal_only(seal(change.key.clone())).await?;
        failpoint::reached("seal: done");
        Ok(())
    }
}
