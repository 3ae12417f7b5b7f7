//! Keeps some space on the disk free, so that a manager whose disk becomes full can still write what it has accepted.
//!
//! A file takes up the space. When a write finds no room, a part of the file is given back and the write is repeated.
//! From then on the disk counts as full, until the file has its whole size again. The only manager of a swarm then
//! accepts only removals; one of several hands over the leadership.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::storage::disk;
use crate::storage::disk_error_signal::DiskErrorSignal;

/// The part of a small disk that is kept free at most.
const MAX_SHARE: u64 = 8;

/// The number of parts in which the space is given back. A manager on a full disk needs one for a few restarts.
const PARTS: usize = 8;

/// The parts that removals leave for restarts.
const KEPT_PARTS: u64 = 2;

/// The state of the reserve, as other threads see it.
#[derive(Default)]
pub(super) struct Level {
    pub(super) is_full: AtomicBool,
    /// The space that removals may still use while the disk is full.
    pub(super) spare_bytes: AtomicU64,
}

pub(super) struct Reserve {
    path: PathBuf,
    /// The size of the whole file; 0 if there is none.
    bytes: usize,
    level: Arc<Level>,
    disk_error: DiskErrorSignal,
}

impl Reserve {
    /// Takes up the space, as far as the disk has it.
    pub(super) fn open(dir: &Path, bytes: usize, disk_error: DiskErrorSignal) -> Self {
        let share = disk::total_bytes(dir).and_then(|total| usize::try_from(total / MAX_SHARE).ok());
        let bytes = bytes.min(share.unwrap_or(bytes));
        let level = Arc::new(Level { is_full: AtomicBool::new(bytes > 0), ..Level::default() });
        let mut reserve = Self { path: dir.join("reserve"), bytes, level, disk_error };
        reserve.fill();
        reserve
    }

    pub(super) fn level(&self) -> Arc<Level> {
        self.level.clone()
    }

    /// The space that one [`release`](Self::release) gives back.
    pub(super) const fn part_bytes(&self) -> u64 {
        self.bytes.div_ceil(PARTS) as u64
    }

    fn publish_length(&self, bytes: u64) {
        self.level.spare_bytes.store(bytes.saturating_sub(KEPT_PARTS * self.part_bytes()), Ordering::Release);
    }

    /// Takes up the space that was given back. Returns false as long as the disk is full.
    pub(super) fn fill(&mut self) -> bool {
        if !self.level.is_full.load(Ordering::Acquire) {
            return true;
        }
        let is_full = match self.grow() {
            Ok(()) => false,
            Err(error) if error.kind() == ErrorKind::StorageFull => true,
            Err(error) => {
                tracing::warn!(%error, file = %self.path.display(), "cannot keep space free for a full disk");
                false
            }
        };
        self.level.is_full.store(is_full, Ordering::Release);
        !is_full
    }

    fn grow(&self) -> io::Result<()> {
        let file = disk::open(&self.path).or_else(|_| disk::create(&self.path))?;
        let before = file.len()?;
        self.publish_length(before);
        let missing = self.bytes.saturating_sub(usize::try_from(before).unwrap_or(usize::MAX));
        // A write that fails would take the last space from other programs for a moment, again and again.
        if disk::free_bytes(&self.path).is_some_and(|free| free < missing as u64) {
            return Err(ErrorKind::StorageFull.into());
        }
        let grown = file.write_all_at(&vec![0; missing], before);
        if grown.is_err() {
            // The part that was written took the last space.
            file.set_len(before)?;
        }
        grown
    }

    /// Gives back a part of the space. Returns false if there is none left.
    pub(super) fn release(&mut self) -> bool {
        if self.bytes == 0 {
            return false;
        }
        if !self.level.is_full.swap(true, Ordering::AcqRel) {
            tracing::warn!(file = %self.path.display(), "the disk is full: using the reserved space");
        }
        self.disk_error.report();
        let released = disk::open(&self.path).and_then(|file| {
            let before = file.len()?;
            let after = before.saturating_sub(self.part_bytes());
            self.publish_length(after);
            file.set_len(after).map(|()| before > 0)
        });
        released.unwrap_or(false)
    }
}
