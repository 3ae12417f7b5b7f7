//! Writes the log, in a thread of its own.
//!
//! Requests are served in order. All entries that wait when the thread turns to them are written together and made
//! durable by one fdatasync. So many clients share its cost, and the Raft core never waits for the disk.
//!
//! Invariant: a request is answered only once it is durable, and nothing is written after an error. The state of the
//! disk after a failed fsync is unknown, so the entries are written again when the log is opened. Failed writes of
//! entries are reported to Raft only after `step_down_on_disk_error` has handed over the leadership.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use openraft::entry::RaftEntry as _;
use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::oneshot;

use super::index::{Index, Location};
use super::record::{self, Kind};
use super::reserve::Reserve;
use super::segment::Segment;
use super::stall::StallDetector;
use crate::raft_types::{Entry, Group, LogId, codec};
use crate::storage::disk;
use crate::storage::disk_error_signal::DiskErrorSignal;
use crate::storage::hard_state::{self, HardState};
use crate::storage::key::DataKey;

/// The largest number of requests that are served together.
const MAX_BATCH_REQUESTS: usize = 1024;

/// The time after the last entries until the commit index is written. If more entries come, it is written with those.
const IDLE_FLUSH_DELAY: Duration = Duration::from_millis(50);

/// The time between two looks at a full disk.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) enum Request {
    /// Entries with their serial numbers.
    Append { entries: Vec<(u64, Entry)>, done: IOFlushed<Group> },
    /// Replaces the hard state.
    State { state: HardState, done: oneshot::Sender<io::Result<()>> },
    /// Drops all entries after this index.
    Truncate { after: Option<u64>, done: oneshot::Sender<io::Result<()>> },
    /// Removes the segments that hold no entry after this index, once the hard state that says so is written.
    Purge { upto: u64, state: HardState, done: oneshot::Sender<io::Result<()>> },
    /// Reports the failed writes to Raft.
    ReportErrors,
    /// Does nothing itself; earlier requests are done when it is answered.
    Barrier { done: oneshot::Sender<io::Result<()>> },
    /// Ends all writes. The files may be opened again once it is answered.
    Close { done: oneshot::Sender<io::Result<()>> },
}

pub(super) struct Writer {
    pub(super) dir: PathBuf,
    pub(super) state_path: PathBuf,
    /// The hard state on disk.
    pub(super) state: HardState,
    pub(super) key: DataKey,
    pub(super) index: Arc<Mutex<Index>>,
    pub(super) segments: Vec<Segment>,
    pub(super) segment_bytes: u64,
    /// The commit index on disk. It may lag, since nothing is written for it alone until the log is idle.
    pub(super) committed: Option<LogId>,
    pub(super) failed: Option<String>,
    pub(super) disk_error: DiskErrorSignal,
    pub(super) stall: StallDetector,
    pub(super) reserve: Reserve,
    /// The callbacks of failed writes that were not yet reported to Raft.
    pub(super) unreported: Vec<IOFlushed<Group>>,
    pub(super) is_reporting_errors: bool,
    /// The oldest epoch of all segments, or the largest number if there are none.
    pub(super) oldest_epoch: Arc<AtomicU64>,
}

/// Entries that are written by one fdatasync.
#[derive(Default)]
struct Batch {
    entries: Vec<(u64, Entry)>,
    done: Vec<IOFlushed<Group>>,
}

impl Writer {
    /// Serves requests until all senders are dropped.
    pub(super) fn run(mut self, requests: &Receiver<Request>) {
        let mut idle = Some(IDLE_FLUSH_DELAY);
        loop {
            let received = match idle {
                Some(delay) => requests.recv_timeout(delay),
                None => requests.recv().map_err(|_| RecvTimeoutError::Disconnected),
            };
            let first = match received {
                Ok(request) => request,
                Err(RecvTimeoutError::Timeout) => {
                    self.flush(Batch::default());
                    let waits_for_space = self.failed.is_none() && !self.reserve.fill();
                    idle = waits_for_space.then_some(FULL_DISK_INTERVAL);
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => return self.end(),
            };
            idle = Some(IDLE_FLUSH_DELAY);
            let more = std::iter::from_fn(|| requests.try_recv().ok());
            self.serve(std::iter::once(first).chain(more).take(MAX_BATCH_REQUESTS).collect());
        }
    }

    /// Does the same as `run` in a task of a simulated machine, where only the waiting differs.
    #[cfg(test)]
    pub(super) async fn run_simulated(
        mut self,
        requests: Receiver<Request>,
        task: crate::simulation::LogTask,
    ) {
        use std::sync::mpsc::TryRecvError;
        let mut idle = Some(IDLE_FLUSH_DELAY);
        loop {
            let first = match requests.try_recv() {
                Ok(request) => request,
                Err(TryRecvError::Disconnected) => return self.flush(Batch::default()),
                Err(TryRecvError::Empty) => {
                    if !task.woken(idle).await {
                        self.flush(Batch::default());
                        idle = None;
                    }
                    continue;
                }
            };
            idle = Some(IDLE_FLUSH_DELAY);
            task.disk_turns().await;
            let more = std::iter::from_fn(|| requests.try_recv().ok());
            self.serve(std::iter::once(first).chain(more).take(MAX_BATCH_REQUESTS).collect());
        }
    }

    fn end(mut self) {
        // The error is logged, and its only effect is unused space on disk.
        let _ = self.close();
    }

    fn close(&mut self) -> io::Result<()> {
        self.flush(Batch::default());
        let closed = self.attempt(|writer| {
            writer.segments.last_mut().map_or(Ok(()), Segment::close)?;
            let end = writer.next_index();
            if end > writer.state.end {
                // An error does no harm: the earlier end is right, too.
                let _ = hard_state::save(&writer.state_path, &HardState { end, ..writer.state });
            }
            Ok(())
        });
        self.failed.get_or_insert_with(|| "the log is closed".into());
        self.is_reporting_errors = true;
        closed
    }

    fn serve(&mut self, requests: Vec<Request>) {
        let mut batch = Batch::default();
        for request in requests {
            match request {
                Request::Append { entries, done } => {
                    batch.entries.extend(entries);
                    batch.done.push(done);
                }
                Request::ReportErrors => self.report_errors(),
                barrier => {
                    self.flush(std::mem::take(&mut batch));
                    self.serve_barrier(barrier);
                }
            }
        }
        if !batch.done.is_empty() {
            self.flush(batch);
        }
    }

    fn serve_barrier(&mut self, request: Request) {
        let (result, done) = match request {
            Request::State { state, done } => (self.attempt(|w| w.save(&state)), done),
            Request::Truncate { after, done } => (self.attempt(|w| w.truncate(after)), done),
            Request::Purge { upto, state, done } => (self.attempt(|w| w.purge(upto, &state)), done),
            Request::Barrier { done } => (Ok(()), done),
            Request::Close { done } => (self.close(), done),
            Request::Append { .. } | Request::ReportErrors => {
                unreachable!("these are no barriers")
            }
        };
        let oldest = self.segments.iter().map(|segment| segment.epoch).min();
        self.oldest_epoch.store(oldest.unwrap_or(u64::MAX), Ordering::Release);
        // An error means that the caller has been dropped with the store.
        let _ = done.send(result);
    }

    fn attempt<T: Default>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, disk::Error>,
    ) -> io::Result<T> {
        if let Some(failed) = &self.failed {
            return Err(io::Error::other(failed.clone()));
        }
        self.stall.clone().watch(|| work(self)).map_err(|error| {
            let text = format!("cannot write the log: {error}: {}", error.source);
            tracing::error!("{text}");
            self.failed = Some(text.clone());
            self.disk_error.report();
            io::Error::new(error.source.kind(), text)
        })
    }

    /// Writes the batch and the commit index, if there are any.
    fn flush(&mut self, batch: Batch) {
        let committed = self.index.lock().committed;
        let committed = committed.filter(|id| self.committed.as_ref() < Some(id));
        if batch.entries.is_empty() && committed.is_none() {
            return;
        }
        let placed = self.attempt(|writer| writer.write(&batch.entries, committed));
        let result = match placed {
            Ok(places) => {
                let mut index = self.index.lock();
                for ((serial, entry), place) in batch.entries.iter().zip(places) {
                    index.placed(entry.index(), *serial, place);
                }
                index.evict();
                Ok(())
            }
            Err(_) if !self.is_reporting_errors => return self.unreported.extend(batch.done),
            Err(error) => Err((error.kind(), error.to_string())),
        };
        for done in batch.done {
            done.io_completed(result.clone().map_err(|(kind, text)| io::Error::new(kind, text)));
        }
    }

    fn report_errors(&mut self) {
        let Some(failed) = &self.failed else { return };
        self.is_reporting_errors = true;
        for done in self.unreported.drain(..) {
            done.io_completed(Err(io::Error::other(failed.clone())));
        }
    }

    /// Writes entries and the commit index, which are durable once this returns.
    fn write(
        &mut self,
        entries: &[(u64, Entry)],
        committed: Option<LogId>,
    ) -> Result<Vec<Location>, disk::Error> {
        let mut places = Vec::with_capacity(entries.len());
        let mut rest = entries;
        while let Some((_, first)) = rest.first() {
            self.make_room(first.index())?;
            let segment_bytes = self.segment_bytes;
            let segment = self.segments.last_mut().expect("there is room");
            let room = segment_bytes.saturating_sub(segment.bytes);
            let mut bytes = Vec::new();
            let mut starts = Vec::new();
            // Each segment takes at least one entry, even one that is longer than a segment.
            while let Some(((_, entry), more)) = rest.split_first() {
                let consecutive = entry.index() == segment.next() + starts.len() as u64;
                if !starts.is_empty() && (bytes.len() as u64 >= room || !consecutive) {
                    break;
                }
                let start = bytes.len();
                let plaintext = codec::put_entry(entry).encode_to_vec();
                record::write(&mut bytes, &self.key, Kind::Entry, entry.index(), segment.bytes, &plaintext);
                let offset = segment.bytes + start as u64;
                places.push(Location { file: segment.file.clone(), offset, bytes: bytes.len() - start });
                starts.push(offset);
                rest = more;
            }
            if rest.is_empty() {
                put_committed(&mut bytes, &self.key, segment.bytes, committed);
            }
            segment.append(bytes, starts, segment_bytes, &mut self.reserve)?;
        }
        if let Some(segment) = self.segments.last_mut().filter(|_| entries.is_empty()) {
            let mut bytes = Vec::new();
            put_committed(&mut bytes, &self.key, segment.bytes, committed);
            segment.append(bytes, Vec::new(), self.segment_bytes, &mut self.reserve)?;
        }
        self.committed = committed.or(self.committed);
        Ok(places)
    }

    /// Makes sure that the last segment is not full and continues with the entry `index`.
    fn make_room(&mut self, index: u64) -> Result<(), disk::Error> {
        let epoch = self.key.epoch();
        let fits = |segment: &Segment| {
            segment.next() == index && segment.bytes < self.segment_bytes && segment.epoch == epoch
        };
        if self.segments.last().is_some_and(fits) {
            return Ok(());
        }
        // An empty segment is removed, since its name may not match the next entry.
        if let Some(empty) = self.segments.pop_if(|segment| segment.starts.is_empty()) {
            empty.remove()?;
        }
        if let Some(full) = self.segments.last_mut() {
            full.close()?;
        }
        let segment = self.with_reserve(|writer| Segment::create(&writer.dir, index, epoch))?;
        self.segments.push(segment);
        Ok(())
    }

    /// Returns the index after the last durable entry.
    fn next_index(&self) -> u64 {
        self.segments.last().map_or(0, Segment::next)
    }

    /// Replaces the hard state, with the present end of the log.
    fn save(&mut self, state: &HardState) -> Result<(), disk::Error> {
        self.replace_state(HardState { end: self.next_index(), ..*state })
    }

    fn replace_state(&mut self, state: HardState) -> Result<(), disk::Error> {
        self.with_reserve(|writer| hard_state::save(&writer.state_path, &state))?;
        self.state = state;
        Ok(())
    }

    /// Repeats the work with space of the reserve while the disk is full.
    fn with_reserve<T>(&mut self, work: impl Fn(&Self) -> Result<T, disk::Error>) -> Result<T, disk::Error> {
        loop {
            let done = work(self);
            let lacks_space =
                done.as_ref().is_err_and(|error| error.source.kind() == io::ErrorKind::StorageFull);
            if !lacks_space || !self.reserve.release() {
                return done;
            }
        }
    }

    fn truncate(&mut self, after: Option<u64>) -> Result<(), disk::Error> {
        let next = after.map_or(0, |after| after + 1);
        if self.state.end > next {
            self.replace_state(HardState { end: next, ..self.state })?;
        }
        // Segments are removed from the end, so that a crash leaves no gap.
        while let Some(segment) = self.segments.pop_if(|segment| segment.first >= next) {
            segment.remove()?;
            disk::sync_dir(&self.dir)?;
        }
        // The record of the commit index may be removed too.
        self.committed = None;
        self.segments.last_mut().map_or(Ok(()), |segment| segment.truncate_from(next))
    }

    fn purge(&mut self, upto: u64, state: &HardState) -> Result<(), disk::Error> {
        match self.save(state) {
            // An error here would stop Raft at once, before a leader can hand over.
            Err(error) if error.source.kind() == io::ErrorKind::StorageFull && self.may_keep(upto) => {
                tracing::warn!(%error, "the disk is full: old log entries cannot be removed now, retrying later");
                self.disk_error.report();
                return Ok(());
            }
            saved => saved?,
        }
        let whole = self.segments.iter().take_while(|segment| segment.next() <= upto + 1).count();
        for segment in self.segments.drain(..whole) {
            segment.remove()?;
        }
        disk::sync_dir(&self.dir)
    }

    /// Returns whether the entries up to this one may stay: the following entries continue them, and no old data key is
    /// kept for them.
    fn may_keep(&self, upto: u64) -> bool {
        let epoch = self.key.epoch();
        self.segments.last().is_some_and(|last| last.next() > upto)
            && self.segments.iter().all(|segment| segment.epoch == epoch)
    }
}

fn put_committed(out: &mut Vec<u8>, key: &DataKey, durable: u64, committed: Option<LogId>) {
    if let Some(id) = committed {
        let plaintext = codec::put_log_id(&id).encode_to_vec();
        record::write(out, key, Kind::Committed, id.index, durable, &plaintext);
    }
}
