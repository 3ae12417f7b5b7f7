//! Writes the network directory to the local database while the reconciler works.
//!
//! One write is under way at a time, and it starts some time after a change. After a failed write the contents of the
//! database are unknown, so the next one writes everything.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use proto::model::NetworkId;
use proto::with_causes;
use tokio::time::{Instant, sleep_until};

use super::{DirectoryCache, Write};
use crate::network::directory::{Directory, SavedEntry};

/// Changes within this time are written together. If the process ends before that, the next manager sends them again.
const WRITE_DELAY: Duration = Duration::from_secs(2);

type WriteResult = Result<(), Box<dyn Error + Send + Sync>>;

pub struct CacheWriter {
    write: Box<dyn Fn(Vec<Write>) -> BoxFuture<'static, WriteResult> + Send + Sync>,
    /// The entries that were in the database at the start.
    saved: BTreeMap<NetworkId, SavedEntry>,
    /// The present contents of the database.
    cache: DirectoryCache,
    /// The write that is under way, with the contents of the database after it.
    writing: Option<(BoxFuture<'static, WriteResult>, DirectoryCache)>,
    /// The time of the next write.
    due: Option<Instant>,
    is_stopped: bool,
}

impl CacheWriter {
    /// `records` are in the database, and `write` changes it. A network's records are removed unless it `is_needed` or is
    /// the mesh.
    pub fn new<F, E>(
        records: &[(String, Vec<u8>)],
        is_needed: impl Fn(&NetworkId) -> bool,
        write: impl Fn(Vec<Write>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Error + Send + Sync + 'static,
    {
        let cache = DirectoryCache::read(records.iter().map(|(key, value)| (key.as_str(), value.as_slice())));
        let saved = cache
            .networks()
            .filter(|(network, entry)| is_needed(network) || (entry.is_final && !entry.mesh.is_empty()));
        let saved = saved.map(|(network, entry)| (network.clone(), entry.clone())).collect();
        let write = move |writes| write(writes).map(|result| result.map_err(Into::into)).boxed();
        let due = (!records.is_empty()).then(Instant::now);
        Self { write: Box::new(write), saved, cache, writing: None, due, is_stopped: false }
    }

    /// A writer without a database.
    pub fn disabled() -> Self {
        Self::new(&[], |_| false, |_| std::future::ready(Ok::<_, std::convert::Infallible>(())))
    }

    /// The entries that an earlier process of this node has saved.
    pub(crate) fn take_saved(&mut self) -> BTreeMap<NetworkId, SavedEntry> {
        std::mem::take(&mut self.saved)
    }

    /// Stops writing, since the database is about to be cleared.
    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
        self.due = None;
    }

    /// The directory has changed and will be written.
    pub(crate) fn schedule(&mut self) {
        if self.is_stopped {
            return;
        }
        self.due.get_or_insert_with(|| Instant::now() + WRITE_DELAY);
    }

    /// Returns when it is time to call [`start_write`](Self::start_write). May be dropped and called again.
    pub(crate) async fn until_due(&mut self) {
        self.finish_write().await;
        match self.due {
            Some(due) => sleep_until(due).await,
            None => std::future::pending().await,
        }
    }

    pub(crate) fn start_write(&mut self, directory: &Directory) {
        self.start(directory, false);
    }

    fn start(&mut self, directory: &Directory, is_stopping: bool) {
        self.due = None;
        if self.is_stopped {
            return;
        }
        let (writes, next) = self.cache.plan(directory, is_stopping);
        if !writes.is_empty() {
            self.writing = Some(((self.write)(writes), next));
        }
    }

    /// Writes everything that is not written yet, and returns when that is done. The kernel must not change afterwards.
    pub(crate) async fn flush(&mut self, directory: &Directory) {
        self.finish_write().await;
        self.start(directory, true);
        self.finish_write().await;
    }

    async fn finish_write(&mut self) {
        let Some((writing, _)) = &mut self.writing else { return };
        let result = writing.await;
        let Some((_, next)) = self.writing.take() else { return };
        match result {
            Ok(()) => self.cache = next,
            Err(error) => {
                tracing::error!(
                    error = with_causes(&*error),
                    "cannot save the network directory in the local database"
                );
                self.cache = DirectoryCache::default();
            }
        }
    }
}
