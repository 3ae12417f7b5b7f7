//! Reads the log across rotations, from its last records or from a time. All calls block.
//!
//! Invariant: whatever the proxy puts into its directory, the reader returns only records, and holds one block in
//! memory.

mod file;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use self::file::{LogFile, lines};
use crate::filter::Filter;
use crate::record::Record;
use crate::{FILE, PREVIOUS_FILE};

/// Several threads and proxies write the log, so a record may follow one that is this much newer.
const MAX_DISORDER: Duration = Duration::from_secs(10);

pub struct Reader {
    directory: PathBuf,
    filter: Filter,
    /// The oldest first. The last one stays open at its end, since it may grow.
    files: VecDeque<LogFile>,
}

impl Reader {
    /// Begins at the last `tail` records that match, or else at the first one. The log need not exist yet.
    pub fn open(directory: PathBuf, filter: Filter, tail: Option<u64>) -> io::Result<Self> {
        let mut reader = Self { directory, filter, files: VecDeque::new() };
        reader.add_new_files()?;

        if tail.is_some() || reader.filter.since.is_some() {
            reader.seek(tail)?;
        }
        Ok(reader)
    }

    /// Returns the matching records of the next block, or `None` at the current end of the log.
    pub fn read(&mut self) -> io::Result<Option<Vec<Record>>> {
        // A file that has a successor before it is read cannot grow afterwards.
        self.add_new_files()?;

        while let Some(file) = self.files.front_mut() {
            if let Some(block) = file.read_forwards()? {
                return Ok(Some(lines(&block).filter_map(|line| self.filter.select(line)).collect()));
            }
            if self.files.len() == 1 {
                break;
            }
            self.files.pop_front();
        }
        Ok(None)
    }

    /// Waits until only one file is left, so that a slow client does not keep ever more deleted files open.
    fn add_new_files(&mut self) -> io::Result<()> {
        if self.files.len() > 1 {
            return Ok(());
        }
        let current = LogFile::open(&self.directory.join(FILE))?;
        if current.as_ref().is_some_and(|file| self.has(file)) {
            return Ok(());
        }

        let previous = LogFile::open(&self.directory.join(PREVIOUS_FILE))?;
        for file in previous.into_iter().chain(current) {
            if !self.has(&file) {
                self.files.push_back(file);
            }
        }
        Ok(())
    }

    fn has(&self, file: &LogFile) -> bool {
        self.files.iter().any(|known| known.inode == file.inode)
    }

    fn seek(&mut self, mut missing: Option<u64>) -> io::Result<()> {
        for index in (0..self.files.len()).rev() {
            if let Some(offset) = self.find_start(&self.files[index], &mut missing)? {
                self.files[index].offset = offset;
                self.files.drain(..index);
                break;
            }
        }
        Ok(())
    }

    /// Searches backwards, and counts down the `missing` records. Returns `None` if the start is in an older file.
    fn find_start(&self, file: &LogFile, missing: &mut Option<u64>) -> io::Result<Option<u64>> {
        let mut offset = file.size()?;
        while offset > 0 {
            let block = file.read_backwards(offset)?;
            for line in lines(&block).rev() {
                match missing {
                    Some(0) => return Ok(Some(offset)),
                    Some(count) if self.filter.select(line).is_some() => *count -= 1,
                    _ => {}
                }
                offset -= line.len() as u64;
            }

            if self.begins_too_early(&block) {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }

    fn begins_too_early(&self, block: &[u8]) -> bool {
        let first = lines(block).find_map(|line| Record::from_line(line)?.ended_at());
        let lead = self.filter.since.zip(first).and_then(|(since, first)| since.duration_since(first).ok());
        lead.is_some_and(|lead| lead > MAX_DISORDER)
    }
}
