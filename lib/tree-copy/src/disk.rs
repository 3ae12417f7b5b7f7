//! The folders that belong to copies, and the space that copies may take.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::error::{Context, Error, Result};

/// Up to this many files are synced one by one. For more it is faster to sync their file system, although that
/// also waits for everybody else's writes.
pub const MAX_SINGLE_SYNCS: usize = 64;

/// An estimate of the space that an entry takes besides its contents.
pub const ENTRY_BYTES: u64 = 4096;

const MAX_RESERVE_BYTES: u64 = 256 << 20;
const BYTES_BETWEEN_CHECKS: u64 = 16 << 20;

/// Returns the free bytes of a folder's file system, less a reserve for the tasks that write to it.
pub fn available(folder: &Path) -> Result<u64> {
    require(folder, 0)
}

/// Fails unless `needed` bytes are available. Returns the bytes that would remain.
pub fn require(folder: &Path, needed: u64) -> Result<u64> {
    let space = rustix::fs::statvfs(folder).context("measure the free space of", folder)?;
    let free = space.f_bavail * space.f_frsize;
    let reserve = (space.f_blocks * space.f_frsize / 50).min(MAX_RESERVE_BYTES);

    let rest = free.saturating_sub(reserve).checked_sub(needed);
    rest.ok_or_else(|| Error::NoSpace { path: folder.to_owned(), needed, free, reserve })
}

/// Like [`require`], but adds up the needs of folders on the same file system.
pub fn require_all<'a>(needs: impl Iterator<Item = (&'a Path, u64)>) -> Result<()> {
    let mut by_device = BTreeMap::new();
    for (folder, bytes) in needs {
        let device = folder.metadata().context("inspect", folder)?.dev();
        let (_, sum) = by_device.entry(device).or_insert((folder, 0_u64));
        *sum = sum.saturating_add(bytes);
    }
    by_device.into_values().try_for_each(|(folder, sum)| require(folder, sum).map(drop))
}

/// Stops a writer before it fills the disk.
pub struct Budget {
    folder: PathBuf,
    unchecked_bytes: u64,
}

impl Budget {
    /// The first `unchecked_bytes` may come from the reserve.
    pub fn new(folder: &Path, unchecked_bytes: u64) -> Self {
        Self { folder: folder.to_owned(), unchecked_bytes }
    }

    pub fn spend(&mut self, bytes: u64) -> Result<()> {
        self.unchecked_bytes = match self.unchecked_bytes.checked_sub(bytes) {
            Some(rest) => rest,
            None => require(&self.folder, bytes)?.min(BYTES_BETWEEN_CHECKS),
        };
        Ok(())
    }
}

/// The exclusive use of a folder.
#[derive(Debug)]
pub struct Lock(File);

impl Lock {
    /// Creates the folder if it is missing.
    pub fn acquire(folder: &Path) -> Result<Self> {
        ensure_folder(folder)?;
        let file = File::open(folder).context("open", folder)?;
        match file.try_lock() {
            Ok(()) => Ok(Self(file)),
            Err(TryLockError::WouldBlock) => Err(Error::Busy { path: folder.to_owned() }),
            Err(TryLockError::Error(error)) => Err(error).context("lock", folder),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough: a child process shares the descriptor between its fork and its exec.
        let _ = self.0.unlock();
    }
}

/// Creates a folder and its parents durably. Only root may enter them, since copies hold setuid files.
pub fn ensure_folder(folder: &Path) -> Result<()> {
    let Some(parent) = folder.parent().filter(|_| !folder.is_dir()) else {
        return Ok(());
    };
    ensure_folder(parent)?;
    DirBuilder::new().recursive(true).mode(0o700).create(folder).context("create", folder)?;
    sync(parent)
}

/// A missing folder counts as empty.
pub fn list(folder: &Path) -> Result<Vec<PathBuf>> {
    let paths = fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    Ok(unless_missing(paths).context("list", folder)?.unwrap_or_default())
}

/// Removes whatever is at a path, if anything. Follows no symlink at or below it.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) if error.kind() == ErrorKind::IsADirectory => fs::remove_dir_all(path),
        result => result,
    }
}

pub fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

pub fn sync(path: &Path) -> Result<()> {
    File::open(path).and_then(|file| file.sync_all()).context("sync", path)
}
