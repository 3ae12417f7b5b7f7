//! Writes and reads snapshot files. A snapshot is written while the state changes, and installed as a whole or not at
//! all.
//!
//! | head | magic 8, format 4 |
//! | --- | --- |
//! | frame | length of the body 4, CRC-32 of the body 4, body |
//!
//! The first frame holds the metadata, the next ones whole records, and the last one is empty. The bodies are
//! encrypted; their position, and whether they are the last, is authenticated. A follower gets the same chunks
//! unencrypted, inside of TLS, since it has a data key of its own.

mod file;
mod state;
#[cfg(test)]
mod tests;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) use self::file::{FORMAT, Reader, SnapshotFile, Writer};
use super::disk;
use super::key::DataKey;
use crate::raft_types::SnapshotMeta;
use crate::state::codec::Malformed;
use crate::state::machine::ReplicatedState;

/// The smallest free space with which a snapshot is begun, or an eighth of a small disk: a first snapshot has no earlier
/// one to compare with.
const MIN_FREE_BYTES: u64 = 16 << 20;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot use a snapshot file")]
    Disk(#[from] disk::Error),
    #[error("snapshot {} is damaged in frame {frame}", .path.display())]
    Damaged { path: PathBuf, frame: u64 },
    #[error("the snapshot with the state up to entry {last} is missing in {}", .dir.display())]
    Missing { dir: PathBuf, last: u64 },
    #[error("snapshot {} has format {found}, but this version reads format {FORMAT}: use the version that wrote it", .path.display())]
    Format { path: PathBuf, found: u32 },
    #[error("snapshot {}: {reason}", .path.display())]
    Content { path: PathBuf, reason: String },
}

impl Error {
    fn content(path: &Path) -> impl Fn(Malformed) -> Self + '_ {
        move |reason| Self::Content { path: path.into(), reason: reason.to_string() }
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::Disk(error) => Self::new(error.source.kind(), format!("{error}: {}", error.source)),
            other => Self::other(other.to_string()),
        }
    }
}

/// The directory with the snapshots of a member. The newest one is used; older ones are kept in case it is damaged.
#[derive(Clone, Debug)]
pub(crate) struct Snapshots {
    dir: Arc<Path>,
    key: DataKey,
}

/// The contents of a snapshot file.
pub(crate) struct LoadedSnapshot {
    pub(crate) meta: SnapshotMeta,
    pub(crate) state: ReplicatedState,
    pub(crate) file: SnapshotFile,
}

impl Snapshots {
    /// Uses the directory `dir`, which must exist, and removes unfinished files of an earlier run.
    pub(crate) fn new(dir: &Path, key: DataKey) -> Result<Self, disk::Error> {
        let unfinished = |path: &&PathBuf| path.extension().is_some_and(|extension| extension == "tmp");
        disk::list(dir)?.iter().filter(unfinished).try_for_each(|path| disk::remove(path))?;
        Ok(Self { dir: dir.into(), key })
    }

    /// Reads the newest snapshot. If it is damaged, reads the newest sound one from which `log`, the range of the
    /// entries in the log, leads to the same state; the damaged ones are then renamed.
    pub(crate) fn load(&self, log: Range<u64>) -> Result<Option<LoadedSnapshot>, Error> {
        let mut paths = self.list()?;
        let reaches_log = |path: &PathBuf| index_of(path).is_some_and(|index| index + 1 >= log.start);
        if log.start > 0 && !paths.last().is_some_and(reaches_log) {
            return Err(Error::Missing { dir: self.dir.to_path_buf(), last: log.start - 1 });
        }
        let Some(newest) = paths.pop() else { return Ok(None) };
        let refusal = match self.read(&newest) {
            Err(refusal @ (Error::Damaged { .. } | Error::Disk(_))) => refusal,
            read => return read.map(Some),
        };
        // The entries in a snapshot from a leader may exist nowhere else on this member.
        let covers = index_of(&newest).is_some_and(|index| log.contains(&index));
        paths.retain(|path| covers && index_of(path).is_some_and(|index| index + 1 >= log.start));
        let mut damaged = vec![newest];
        while let Some(path) = paths.pop() {
            match self.read(&path) {
                Err(Error::Damaged { .. } | Error::Disk(_)) => damaged.push(path),
                Err(error) => return Err(error),
                Ok(loaded) => {
                    damaged.iter().try_for_each(|damaged| rename_damaged(damaged, &path))?;
                    return Ok(Some(loaded));
                }
            }
        }
        Err(refusal)
    }

    /// Reads the newest sound snapshot, whether or not the log continues it. Changes nothing.
    pub(crate) fn load_sound(&self) -> Result<Option<LoadedSnapshot>, Error> {
        for path in self.list()?.iter().rev() {
            match self.read(path) {
                Err(Error::Damaged { .. }) => {}
                read => return read.map(Some),
            }
        }
        Ok(None)
    }

    fn read(&self, path: &Path) -> Result<LoadedSnapshot, Error> {
        let file = SnapshotFile::open(path, &self.key)?;
        let (meta, state) = self.restore(&file)?;
        Ok(LoadedSnapshot { meta, state, file })
    }

    /// Writes a snapshot, which is durable once this returns. It is not used before `keep`.
    pub(crate) fn build(&self, meta: &SnapshotMeta, state: &ReplicatedState) -> Result<SnapshotFile, Error> {
        let mut writer = self.writer()?;
        state::chunks(meta, state).try_for_each(|chunk| writer.push(&chunk))?;
        writer.finish()
    }

    pub(crate) fn restore(&self, file: &SnapshotFile) -> Result<(SnapshotMeta, ReplicatedState), Error> {
        state::read(&mut file.reader()?)
    }

    /// Creates a file for chunks from another member.
    pub(crate) fn writer(&self) -> Result<Writer, Error> {
        Writer::create(&self.dir, &self.key)
    }

    /// Returns whether the disk has too little space for a snapshot that is twice as large as `newest`.
    pub(crate) fn lacks_space(&self, newest: Option<&SnapshotFile>) -> bool {
        let bytes = newest.and_then(|file| file.len().ok()).unwrap_or_default();
        let share = disk::total_bytes(&self.dir).map_or(MIN_FREE_BYTES, |total| total / 8);
        disk::free_bytes(&self.dir).is_some_and(|free| free < 2 * bytes + MIN_FREE_BYTES.min(share))
    }

    /// Returns whether the file is encrypted with the present data key.
    pub(crate) fn has_present_key(&self, file: &SnapshotFile) -> bool {
        file.epoch() >= self.key.epoch()
    }

    /// Makes `file` the newest snapshot, and keeps `older` earlier ones beside it.
    pub(crate) fn keep(
        &self,
        meta: &SnapshotMeta,
        file: SnapshotFile,
        older: u64,
    ) -> Result<SnapshotFile, Error> {
        let file = file.rename(&self.dir.join(file_name(meta)))?;
        self.trim(older)?;
        let damaged = |path: &&PathBuf| path.extension().is_some_and(|extension| extension == DAMAGED);
        disk::list(&self.dir)?.iter().filter(damaged).try_for_each(|path| disk::remove(path))?;
        Ok(file)
    }

    /// Removes all snapshots except the newest and `older` others.
    pub(crate) fn trim(&self, older: u64) -> Result<(), Error> {
        let older = usize::try_from(older).unwrap_or(usize::MAX);
        let paths = self.list()?;
        let surplus = paths.len().saturating_sub(older.saturating_add(1));
        paths[..surplus].iter().try_for_each(|path| disk::remove(path))?;
        Ok(())
    }

    /// Returns the last entry in the oldest snapshot.
    pub(crate) fn oldest(&self) -> Result<Option<u64>, Error> {
        Ok(self.list()?.first().and_then(|path| index_of(path)))
    }

    /// Returns the snapshot files in the order of their indexes.
    fn list(&self) -> Result<Vec<PathBuf>, disk::Error> {
        let mut paths = disk::list(&self.dir)?;
        paths.retain(|path| index_of(path).is_some());
        Ok(paths)
    }
}

/// Writes the bytes of a snapshot file to `out`, without using the disk.
pub(crate) fn stream(
    key: &DataKey,
    meta: &SnapshotMeta,
    state: &ReplicatedState,
    out: &mut dyn io::Write,
) -> io::Result<()> {
    file::Encoder::new(key).stream(state::chunks(meta, state), out)
}

/// The file extension of a damaged snapshot, which is removed once there is a newer one.
const DAMAGED: &str = "damaged";

fn rename_damaged(damaged: &Path, instead: &Path) -> Result<(), disk::Error> {
    tracing::error!(
        damaged = %damaged.display(),
        instead = %instead.display(),
        "a snapshot is damaged: starting from an older one and the log instead"
    );
    disk::rename(damaged, &damaged.with_extension(DAMAGED))
}

/// Returns `None` if the file is not a finished snapshot.
fn index_of(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.strip_prefix("snapshot-")?.parse().ok()
}

pub(crate) fn file_name(meta: &SnapshotMeta) -> String {
    format!("snapshot-{:020}", meta.last_log_id.map_or(0, |last| last.index))
}
