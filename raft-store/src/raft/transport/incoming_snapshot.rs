//! Receives snapshots from a leader. The received part is kept when the connection breaks, and the next call continues
//! there.
//!
//! A snapshot is identified by the id of its file, and a chunk by its number. Each chunk is written once, whichever
//! call brings it. So an earlier call that the leader has given up does no harm. At most one unfinished snapshot is
//! kept. It is removed when another one begins, when the log has caught up with it, when the data key is replaced, and
//! at a start.
//!
//! Invariant: a finished file holds all chunks once and in order.

use std::sync::Arc;

use crc32fast::Hasher;
use parking_lot::{Mutex, MutexGuard};

use crate::host::blocking;
use crate::storage::snapshot::{self, SnapshotFile, Snapshots, Writer};

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    File(#[from] snapshot::Error),
    #[error("received chunk {found} of the snapshot instead of chunk {expected}")]
    Gap { expected: u64, found: u64 },
    #[error("the snapshot is incomplete or was altered on its way")]
    Incomplete,
    #[error("another call has finished the snapshot, or failed to")]
    Over,
    #[error(transparent)]
    Thread(#[from] std::io::Error),
}

#[derive(Default)]
pub(crate) struct IncomingSnapshots(Mutex<Option<KeptSnapshot>>);

/// The unfinished snapshot.
struct KeptSnapshot {
    id: Vec<u8>,
    /// The last entry in the snapshot.
    last: u64,
    /// The epoch of the data key that encrypts the file.
    epoch: u64,
    partial: PartialSnapshot,
}

/// A snapshot that is being written. Cheap to clone; all clones are the same one.
#[derive(Clone)]
pub(crate) struct PartialSnapshot(Arc<Mutex<ReceivedChunks>>);

struct ReceivedChunks {
    /// `None` once the snapshot is finished or has failed.
    writer: Option<Writer>,
    chunks: u64,
    checksum: Hasher,
}

impl IncomingSnapshots {
    fn kept(&self) -> MutexGuard<'_, Option<KeptSnapshot>> {
        self.0.lock()
    }

    fn partial(&self, id: &[u8]) -> Option<PartialSnapshot> {
        self.kept().as_ref().filter(|kept| kept.id == id).map(|kept| kept.partial.clone())
    }

    /// Returns how many chunks of the snapshot were received.
    pub(crate) async fn progress(&self, id: &[u8]) -> Result<u64, Error> {
        match self.partial(id) {
            Some(partial) => Ok(blocking(move || partial.state().chunks).await?),
            None => Ok(0),
        }
    }

    /// Returns the received part of the snapshot, or begins a new file. A snapshot without an id is not kept.
    pub(crate) async fn begin(
        &self,
        snapshots: &Snapshots,
        id: &[u8],
        last: u64,
    ) -> Result<PartialSnapshot, Error> {
        if let Some(partial) = self.partial(id) {
            return Ok(partial);
        }

        let snapshots = snapshots.clone();
        let writer = blocking(move || snapshots.writer()).await??;
        let epoch = writer.epoch();
        let state = ReceivedChunks { writer: Some(writer), chunks: 0, checksum: Hasher::new() };
        let partial = PartialSnapshot(Arc::new(Mutex::new(state)));
        if !id.is_empty() {
            let kept = KeptSnapshot { id: id.into(), last, epoch, partial: partial.clone() };
            let replaced = self.kept().replace(kept);
            discard(replaced).await;
        }
        Ok(partial)
    }

    /// Forgets a snapshot that is finished or has failed.
    pub(crate) async fn end(&self, partial: &PartialSnapshot) {
        self.forget_if(|kept| Arc::ptr_eq(&kept.partial.0, &partial.0)).await;
    }

    /// Removes the unfinished snapshot if all its entries are applied.
    pub(crate) async fn forget_up_to(&self, applied: u64) {
        self.forget_if(|kept| kept.last <= applied).await;
    }

    /// Removes the unfinished snapshot if its data key is older than `epoch`.
    pub(crate) async fn forget_before(&self, epoch: u64) {
        self.forget_if(|kept| kept.epoch < epoch).await;
    }

    async fn forget_if(&self, condition: impl FnOnce(&KeptSnapshot) -> bool) {
        let forgotten = self.kept().take_if(|kept| condition(kept));
        discard(forgotten).await;
    }
}

/// Removes the snapshot's file, unless a call still uses it.
async fn discard(snapshot: Option<KeptSnapshot>) {
    if let Some(snapshot) = snapshot {
        // This fails only when the daemon stops, and the next start removes the file.
        let _ = blocking(move || drop(snapshot)).await;
    }
}

impl PartialSnapshot {
    fn state(&self) -> MutexGuard<'_, ReceivedChunks> {
        self.0.lock()
    }

    /// Writes a chunk on a thread for blocking work. The write completes even if this future is dropped.
    pub(crate) async fn push(
        &self,
        number: u64,
        chunk: impl AsRef<[u8]> + Send + 'static,
    ) -> Result<(), Error> {
        let partial = self.clone();
        blocking(move || partial.state().push(number, chunk.as_ref())).await?
    }

    /// Finishes the file, which is durable once this returns. `checksum` is that of all chunks, if the sender included
    /// it.
    pub(crate) async fn finish(&self, chunks: u64, checksum: Option<u32>) -> Result<SnapshotFile, Error> {
        let partial = self.clone();
        blocking(move || partial.state().finish(chunks, checksum)).await?
    }
}

impl ReceivedChunks {
    fn push(&mut self, number: u64, chunk: &[u8]) -> Result<(), Error> {
        if number < self.chunks {
            return Ok(());
        }
        if number > self.chunks {
            return Err(Error::Gap { expected: self.chunks, found: number });
        }
        let mut writer = self.writer.take().ok_or(Error::Over)?;
        // The writer is dropped after an error, since the state of its file is unknown.
        writer.push(chunk)?;
        self.writer = Some(writer);
        self.checksum.update(chunk);
        self.chunks += 1;
        Ok(())
    }

    fn finish(&mut self, chunks: u64, checksum: Option<u32>) -> Result<SnapshotFile, Error> {
        let sound = checksum.is_none_or(|checksum| checksum == self.checksum.clone().finalize());
        let writer = self.writer.take().ok_or(Error::Over)?;
        if chunks == self.chunks && sound { Ok(writer.finish()?) } else { Err(Error::Incomplete) }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::storage::key::DataKey;

    fn snapshots(dir: &Path) -> Snapshots {
        Snapshots::new(dir, DataKey::load_or_create(&dir.join("data-key")).unwrap()).unwrap()
    }

    fn chunks(count: u8) -> Vec<Vec<u8>> {
        (0..count).map(|number| vec![number; usize::from(number) * 7 + 1]).collect()
    }

    fn checksum(chunks: &[Vec<u8>]) -> Option<u32> {
        Some(crc32fast::hash(&chunks.concat()))
    }

    fn unfinished(dir: &Path) -> usize {
        let paths = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
        paths.filter(|path| path.extension().is_some_and(|extension| extension == "tmp")).count()
    }

    fn content(file: &SnapshotFile) -> Vec<Vec<u8>> {
        let mut reader = file.reader().unwrap();
        std::iter::from_fn(|| reader.next().unwrap()).collect()
    }

    /// Several calls at a time, each from where the receiver says that it is; they break off anywhere.
    #[tokio::test]
    async fn an_interrupted_snapshot_has_each_chunk_once() {
        for seed in 0..200 {
            let mut chance = StdRng::seed_from_u64(seed);
            // In memory: a real disk would take seconds for so many syncs.
            let dir = tempfile::tempdir_in("/dev/shm").unwrap();
            let (snapshots, incoming) = (snapshots(dir.path()), IncomingSnapshots::default());
            let all = chunks(chance.random_range(0..20));
            let mut calls: Vec<(PartialSnapshot, u64)> = Vec::new();
            let file = loop {
                if calls.is_empty() || chance.random_bool(0.2) {
                    let first = incoming.progress(b"one").await.unwrap();
                    calls.push((incoming.begin(&snapshots, b"one", 9).await.unwrap(), first));
                }
                let picked = chance.random_range(0..calls.len());
                if chance.random_bool(0.2) {
                    calls.swap_remove(picked);
                    continue;
                }
                let (partial, next) = &mut calls[picked];
                match all.get(*next as usize) {
                    Some(chunk) => partial.push(*next, chunk.clone()).await.unwrap(),
                    None => break partial.finish(all.len() as u64, checksum(&all)).await.unwrap(),
                }
                *next += 1;
            };
            assert_eq!(content(&file), all, "seed {seed}");
            for (partial, _) in &calls {
                incoming.end(partial).await;
                assert!(matches!(partial.finish(0, None).await, Err(Error::Over)));
            }
            drop((calls, file));
            assert_eq!((incoming.progress(b"one").await.unwrap(), unfinished(dir.path())), (0, 0));
        }
    }

    #[tokio::test]
    async fn one_unfinished_snapshot_is_kept_as_long_as_it_is_useful() {
        let dir = tempfile::tempdir().unwrap();
        let (snapshots, incoming) = (snapshots(dir.path()), IncomingSnapshots::default());
        let begin = async |id: &[u8], last| {
            let partial = incoming.begin(&snapshots, id, last).await.unwrap();
            partial.push(0, b"chunk").await.unwrap();
            incoming.progress(id).await.unwrap()
        };
        let left = async |id: &[u8]| (incoming.progress(id).await.unwrap(), unfinished(dir.path()));
        assert_eq!(begin(b"one", 5).await, 1);
        assert_eq!(begin(b"two", 9).await, 1);
        assert_eq!((left(b"one").await, left(b"two").await), ((0, 1), (1, 1)));
        // A snapshot without an id is dropped when its call ends.
        assert_eq!(begin(b"", 9).await, 0);
        assert_eq!(left(b"two").await, (1, 1));
        incoming.forget_up_to(8).await;
        incoming.forget_before(0).await;
        assert_eq!(left(b"two").await, (1, 1));
        incoming.forget_up_to(9).await;
        assert_eq!(left(b"two").await, (0, 0));
        begin(b"two", 9).await;
        incoming.forget_before(1).await;
        assert_eq!(left(b"two").await, (0, 0));
    }

    #[tokio::test]
    async fn incomplete_and_altered_snapshots_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let (snapshots, incoming) = (snapshots(dir.path()), IncomingSnapshots::default());
        let all = chunks(3);
        for (last, sum) in [(2, checksum(&all)), (3, checksum(&all[..2])), (4, None)] {
            let partial = incoming.begin(&snapshots, b"one", 9).await.unwrap();
            assert!(matches!(partial.push(1, b"").await, Err(Error::Gap { expected: 0, found: 1 })));
            for (number, chunk) in (0..).zip(&all) {
                partial.push(number, chunk.clone()).await.unwrap();
            }
            assert!(matches!(partial.finish(last, sum).await, Err(Error::Incomplete)));
            incoming.end(&partial).await;
        }
        assert_eq!(unfinished(dir.path()), 0);
    }
}
