//! The durable log of Raft: entries in segment files, and the vote and the purge point in a small file beside them.
//!
//! This module decides which entries can be read, and `writer` what is written when. `record` defines the format and
//! checks files, `index` finds entries, and `salvage` reads a damaged log as far as that is possible. `reserve` keeps
//! space free for the time when the disk is full.
//!
//! Invariant: entries that were reported to Raft as durable are there after any crash, or opening the log fails with
//! the file and the offset of the damage.

mod index;
mod record;
mod reserve;
mod salvage;
mod segment;
mod stall;
#[cfg(test)]
mod tests;
mod writer;
mod writer_thread;

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::OptionalSend;
use openraft::entry::RaftEntry as _;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use self::index::{EntrySource, Index};
use self::reserve::{Level, Reserve};
pub(crate) use self::salvage::salvage;
use self::stall::StallDetector;
use self::writer::{Request, Writer};
use self::writer_thread::WriterThread;
use super::disk;
use super::disk_error_signal::DiskErrorSignal;
use super::hard_state::{self, HardState};
use super::key::DataKey;
use crate::host::blocking;
use crate::ids::RaftId;
use crate::raft_types::codec::{get_log_id, get_vote, put_log_id, put_vote};
use crate::raft_types::{Entry, Group, LogId, Vote};

/// The size of the entries that a follower gets in one message. It is far below the limit of a message, so that a lost
/// connection costs little.
const MESSAGE_BYTES: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot open the log")]
    Disk(#[from] disk::Error),
    #[error("cannot open the log")]
    State(#[from] hard_state::Error),
    #[error("{} is damaged at offset {offset}", .path.display())]
    Damaged { path: PathBuf, offset: u64 },
    #[error("{} was written with another data key (offset {offset}): {}", .path.display(), super::key::LOST_KEY_REMEDY)]
    Key { path: PathBuf, offset: u64 },
    #[error("{} has format {found}, but this version reads format {}: use the version that wrote it", .path.display(), record::FORMAT)]
    Format { path: PathBuf, found: u32 },
    #[error("{} begins with entry {found} instead of {expected}: an earlier log file is missing", .path.display())]
    Gap { path: PathBuf, expected: u64, found: u64 },
    #[error("the log in {} has no entries from {end} on, but had some: a log file is missing or was cut short", .dir.display())]
    Cut { dir: PathBuf, end: u64 },
}

impl Error {
    /// Returns whether the log lacks entries that this member has acknowledged.
    pub(crate) const fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Damaged { .. }
                | Self::Gap { .. }
                | Self::Cut { .. }
                | Self::State(hard_state::Error::Damaged { .. })
        )
    }
}

/// Cheap to clone; all clones are the same log.
#[derive(Clone)]
pub(crate) struct Log(Arc<Shared>);

struct Shared {
    raft_id: RaftId,
    key: DataKey,
    index: Arc<Mutex<Index>>,
    oldest_epoch: Arc<AtomicU64>,
    disk_error: DiskErrorSignal,
    stall: StallDetector,
    reserve_level: Arc<Level>,
    writer_thread: WriterThread,
}

/// The sizes of a segment and of the cache.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// A segment that has reached this size is followed by another one.
    pub(crate) segment_bytes: u64,
    /// The size of the entries that are kept in memory although they are on disk, so that followers and the state
    /// machine need not read them.
    pub(crate) cached_bytes: usize,
    /// The space that is kept free for the time when the disk is full.
    pub(crate) reserve_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { segment_bytes: 16 << 20, cached_bytes: 16 << 20, reserve_bytes: 0 }
    }
}

impl Log {
    /// Opens the log in `dir`, which must exist. A new log belongs to the member `new_id`.
    pub(crate) fn open(dir: &Path, key: DataKey, new_id: RaftId, limits: Limits) -> Result<Self, Error> {
        let state_path = dir.join("raft-state");
        let state = match hard_state::load(&state_path)? {
            Some(state) => state,
            // Another member would have no right to this state, and this one may have voted.
            None if holds_state(dir)? => {
                return Err(hard_state::Error::Damaged { path: state_path.display().to_string() }.into());
            }
            None => {
                let state = HardState { raft_id: new_id, ..HardState::default() };
                hard_state::save(&state_path, &state)?;
                state
            }
        };
        let mut index = Index::new(limits.cached_bytes);
        index.purged = state.purged.map(get_log_id);
        index.vote = get_vote(state.vote).ok();
        let segments = segment::load(dir, &key, state.end, &mut index)?;
        index.committed = index.committed.min(index.last());

        let disk_error = DiskErrorSignal::default();
        let reserve = Reserve::open(dir, limits.reserve_bytes, disk_error.clone());
        let reserve_level = reserve.level();
        let committed = index.committed;
        let index = Arc::new(Mutex::new(index));
        let oldest_epoch = Arc::new(AtomicU64::new(0));
        let stall = StallDetector::default();
        let writer = Writer {
            dir: dir.into(),
            state_path,
            state,
            key: key.clone(),
            index: index.clone(),
            segments,
            segment_bytes: limits.segment_bytes,
            committed,
            failed: None,
            disk_error: disk_error.clone(),
            stall: stall.clone(),
            reserve,
            unreported: Vec::new(),
            is_reporting_errors: false,
            oldest_epoch: Arc::clone(&oldest_epoch),
        };
        let writer_thread = WriterThread::start(writer, dir)?;
        Ok(Self(Arc::new(Shared {
            raft_id: state.raft_id,
            key,
            index,
            oldest_epoch,
            disk_error,
            stall,
            reserve_level,
            writer_thread,
        })))
    }

    /// Returns the signal that reports a failed write.
    pub(crate) fn disk_error(&self) -> DiskErrorSignal {
        self.0.disk_error.clone()
    }

    /// Returns whether the disk has no more space than what was kept free. The log can still write a few entries.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.0.reserve_level.is_full.load(Ordering::Acquire)
    }

    pub(crate) fn is_disk_stalled(&self) -> bool {
        self.0.stall.is_stalled()
    }

    /// The space that removals may still use while the disk is full.
    pub(crate) fn spare_bytes(&self) -> u64 {
        self.0.reserve_level.spare_bytes.load(Ordering::Acquire)
    }

    /// Lets the log report its failed writes to Raft.
    pub(crate) fn report_errors(&self) {
        // An error means that the thread has ended.
        let _ = self.send(Request::ReportErrors);
    }

    /// Returns the oldest epoch of the data key that the log may need, as of the last purge or `barrier`.
    pub(crate) fn oldest_epoch(&self) -> u64 {
        self.0.oldest_epoch.load(Ordering::Acquire)
    }

    /// Returns when all earlier requests are done.
    pub(crate) async fn barrier(&self) -> io::Result<()> {
        self.request(|done| Request::Barrier { done }).await
    }

    /// Stops all writes to the files, even if other parts of Raft still hold the log. The directory may be opened again
    /// once this returns.
    pub(crate) async fn close(&self) {
        // A failed write was already reported.
        let _ = self.request(|done| Request::Close { done }).await;
    }

    /// Returns the indexes of the entries in the log.
    pub(crate) fn range(&self) -> std::ops::Range<u64> {
        let index = self.index();
        index.purged.map_or(0, |purged| purged.index + 1)..index.next()
    }

    /// Returns the entries that were added after the one with this serial number.
    #[cfg(test)]
    pub(crate) fn newer_than(&self, serial: u64) -> Vec<index::LoggedEntry> {
        self.index().newer_than(serial)
    }

    pub(crate) fn raft_id(&self) -> RaftId {
        self.0.raft_id
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        self.0.index.lock()
    }

    pub(crate) fn contains(&self, id: &LogId) -> bool {
        self.index().contains(id)
    }

    /// Returns whether the entry after `previous` has been purged.
    pub(crate) fn lacks_after(&self, previous: Option<&LogId>) -> bool {
        self.index().purged.as_ref() > previous
    }

    /// Returns the hard state without the end of the log, which the writer knows.
    fn hard_state(&self, vote: Option<&Vote>, purged: Option<&LogId>) -> HardState {
        HardState {
            raft_id: self.0.raft_id,
            vote: vote.map(put_vote),
            purged: purged.map(put_log_id),
            end: 0,
        }
    }

    fn send(&self, request: Request) -> io::Result<()> {
        self.0.writer_thread.send(request)
    }

    async fn request(
        &self,
        request: impl FnOnce(oneshot::Sender<io::Result<()>>) -> Request,
    ) -> io::Result<()> {
        let (done, result) = oneshot::channel();
        self.send(request(done))?;
        result.await.map_err(|_| io::Error::other("the thread that writes the log has ended"))?
    }

    async fn read(&self, range: impl RangeBounds<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let located = self.index().read(range, max_bytes);
        if located.iter().all(|located| matches!(located, EntrySource::InMemory(_))) {
            return fetch(located, &self.0.key);
        }
        let key = self.0.key.clone();
        blocking(move || fetch(located, &key)).await?
    }
}

/// Returns whether a member has left entries or snapshots in `dir`.
fn holds_state(dir: &Path) -> Result<bool, disk::Error> {
    let is_state = |path: &PathBuf| {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        name.starts_with("log-") || name.starts_with("snapshot-")
    };
    Ok(disk::list(dir)?.iter().any(is_state))
}

fn fetch(located: Vec<EntrySource>, key: &DataKey) -> io::Result<Vec<Entry>> {
    let fetch = |located| match located {
        EntrySource::InMemory(entry) => Ok(entry),
        EntrySource::OnDisk(id, place) => {
            let entry = segment::read_at(&place, key).filter(|entry| entry.log_id == id);
            entry.ok_or_else(|| {
                io::Error::other(format!("log entry {id} at offset {} is damaged", place.offset))
            })
        }
    };
    located.into_iter().map(fetch).collect()
}

impl RaftLogReader<Group> for Log {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.read(range, usize::MAX).await
    }

    /// Returns nothing if the first entry is missing. It may be purged while a stream to a follower waits for its
    /// connection, and the entries behind the gap must not be sent. `transport::client` ends the stream, and the
    /// follower gets a snapshot.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let entries = self.read(start..end, MESSAGE_BYTES).await?;
        let complete = entries.first().is_some_and(|first| first.index() == start);
        Ok(if complete { entries } else { Vec::new() })
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.index().vote)
    }
}

impl RaftLogStorage<Group> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Group>> {
        let index = self.index();
        Ok(LogState { last_purged_log_id: index.purged, last_log_id: index.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    /// The result of an election is not written: the vote that won is on disk already, and forbids this member as much.
    /// So a leader never needs space for a vote.
    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let given = self.index().vote.is_some_and(|given| given.leader_id == vote.leader_id);
        if !(given && vote.committed) {
            let state = self.hard_state(Some(vote), self.index().purged.as_ref());
            self.request(|done| Request::State { state, done }).await?;
        }
        self.index().vote = Some(*vote);
        Ok(())
    }

    /// The commit index is written a moment later. After a crash the state machine may lag until there is a leader.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let mut index = self.index();
        index.committed = committed.or(index.committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.index().committed)
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<Group>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = {
            let mut index = self.index();
            entries.into_iter().map(|entry| (index.push(&entry, None), entry)).collect()
        };
        self.send(Request::Append { entries, done })
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let after = last.map(|last| last.index);
        self.index().truncate_after(after);
        self.request(|done| Request::Truncate { after, done }).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let state = self.hard_state(self.index().vote.as_ref(), Some(&upto));
        self.request(|done| Request::Purge { upto: upto.index, state, done }).await?;
        self.index().purge(upto);
        Ok(())
    }
}
