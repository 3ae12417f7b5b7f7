//! Keeps a second copy of records that cannot be rebuilt, and repairs either copy from the other.
//!
//! The copies are not synced: a power cut damages no record, and the next start renews them.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use super::file::{is_damaged, remove, replace, write_atomically};

/// The directory with the copies of one directory of records.
#[derive(Debug, Clone)]
pub(crate) struct Spare(PathBuf);

impl Spare {
    pub fn of(records: &Path) -> Self {
        Self(records.with_file_name("spare").join(records.file_name().unwrap_or_default()))
    }

    /// For a directory that is renamed or removed as a whole.
    pub fn within(directory: &Path) -> Self {
        Self(directory.join("spare"))
    }

    /// Restores the damaged records, and then brings all copies up to date.
    pub fn reconcile(&self, records: &Path) {
        let entries = [self.0.as_path(), records].into_iter().flat_map(fs::read_dir).flatten().flatten();
        let names = BTreeSet::from_iter(entries.map(|entry| entry.file_name()));

        for name in names {
            self.reconcile_record(&records.join(name));
        }
    }

    pub fn reconcile_record(&self, record: &Path) {
        if !is_damaged(record) {
            self.follow(record);
        } else if let Err(error) = self.restore(record) {
            tracing::error!(%error, "cannot restore {} from its spare copy", record.display());
        }
    }

    /// Reads a record, or its copy if the record is damaged. It repairs nothing, so it cannot race with a writer.
    pub fn read(&self, record: &Path) -> io::Result<Vec<u8>> {
        if is_damaged(record)
            && let Ok(copy) = fs::read(self.copy_of(record))
        {
            return Ok(copy);
        }
        fs::read(record)
    }

    /// Copies a record that was written, or removes the copy of one that was removed.
    pub fn follow(&self, record: &Path) {
        let copy = self.copy_of(record);
        let followed = match fs::read(record) {
            Ok(text) => self.write(&copy, &text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => remove(&copy),
            Err(error) => Err(error),
        };
        if let Err(error) = followed {
            tracing::warn!(%error, "cannot update {}", copy.display());
        }
    }

    fn write(&self, copy: &Path, text: &[u8]) -> io::Result<()> {
        if fs::read(copy).is_ok_and(|copied| copied == text) {
            return Ok(());
        }

        // If the write fails, no outdated copy may remain.
        remove(copy)?;
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        replace(copy, text, false)
    }

    fn restore(&self, record: &Path) -> io::Result<()> {
        let copy = self.copy_of(record);
        if is_damaged(&copy) {
            return Err(io::Error::other("the copy is damaged too"));
        }

        write_atomically(record, &fs::read(copy)?)?;
        tracing::warn!("restored the damaged {} from its spare copy", record.display());
        Ok(())
    }

    fn copy_of(&self, record: &Path) -> PathBuf {
        self.0.join(record.file_name().unwrap_or_default())
    }
}
