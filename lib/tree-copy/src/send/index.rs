//! The sender's record of one revision of a side copy: its entries in order, with stamps and block hashes.
//!
//! Invariant: an index describes exactly what was sent, even if the source never looked like that. It is only
//! a cache, since a scan of the copy yields everything but the stamps.

use std::fs::{self, File};
use std::ops::Range;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::hashes::{HashReader, HashWriter};
use super::stamp::{Origin, Recheck, Stamp};
use crate::entry::Entry;
use crate::error::{Context, Result};
use crate::frame::Frames;
use crate::path::TreePath;
use crate::protocol::Revision;
use crate::tree::blocks::Key;

const DRAFT: &str = "draft.index";

#[derive(Clone, Serialize, Deserialize)]
pub struct Header {
    pub key: Key,
    pub origin: Option<Origin>,
    pub recheck: Recheck,
    /// The random name of the file with the block hashes.
    pub hash_file: u64,
}

impl Header {
    fn hash_path(&self, folder: &Path) -> PathBuf {
        folder.join(format!("{:016x}.hashes", self.hash_file))
    }
}

#[derive(Serialize, Deserialize)]
pub struct Record {
    pub entry: Entry,
    /// While the source has this stamp, it equals the copy.
    pub stamp: Option<Stamp>,
    pub hashes: Range<u64>,
}

#[derive(Clone)]
pub struct Index {
    pub folder: PathBuf,
    pub revision: Revision,
    pub header: Header,
}

impl Index {
    /// Returns `None` if the index is missing or damaged.
    pub fn find(folder: &Path, revision: Revision) -> Option<Self> {
        let mut frames = Frames::open(&path(folder, revision)).ok()?;
        let index = Self { folder: folder.to_owned(), revision, header: frames.read().ok()? };

        let hash_bytes = index.hash_bytes().ok()?;
        while let Some(record) = frames.read::<Option<Record>>().ok()? {
            if record.hashes.end > hash_bytes {
                return None;
            }
        }
        Some(index)
    }

    pub fn files(&self) -> [PathBuf; 2] {
        [path(&self.folder, self.revision), self.header.hash_path(&self.folder)]
    }

    pub fn records(&self) -> Result<Records> {
        let mut frames = Frames::open(&path(&self.folder, self.revision))?;
        frames.read::<Header>()?;
        Ok(Records { next: frames.read()?, frames })
    }

    pub fn hashes(&self) -> Result<HashReader> {
        HashReader::open(self.header.hash_path(&self.folder))
    }

    /// Includes the hashes that no record refers to any more.
    pub fn hash_bytes(&self) -> Result<u64> {
        let path = self.header.hash_path(&self.folder);
        Ok(fs::metadata(&path).context("inspect", &path)?.len())
    }
}

fn path(folder: &Path, revision: Revision) -> PathBuf {
    folder.join(format!("{:032x}.index", revision.0))
}

pub struct Records {
    frames: Frames<File>,
    next: Option<Record>,
}

impl Records {
    pub fn next_if(&mut self, is_wanted: impl FnOnce(&TreePath) -> bool) -> Result<Option<Record>> {
        let record = self.next.take_if(|record| is_wanted(&record.entry.path));
        if record.is_some() {
            self.next = self.frames.read()?;
        }
        Ok(record)
    }

    pub fn skip_below(&mut self, folder: &TreePath) -> Result<()> {
        while self.next_if(|path| path.is_below(folder))?.is_some() {}
        Ok(())
    }
}

/// An index that is being written.
pub struct Draft {
    folder: PathBuf,
    header: Header,
    records: Frames<File>,
    pub hashes: HashWriter,
}

impl Draft {
    pub fn create(folder: &Path, header: Header) -> Result<Self> {
        let mut records = Frames::create(&folder.join(DRAFT))?;
        records.write(&header, &[])?;
        let hashes = HashWriter::append_to(header.hash_path(folder))?;
        Ok(Self { folder: folder.to_owned(), header, records, hashes })
    }

    /// Returns the length of the record.
    pub fn push(&mut self, record: &Record) -> Result<u64> {
        self.records.write(&Some(record), &[])
    }

    /// Only the hashes are synced. The records have checksums, so [`Index::find`] notices if they are torn.
    pub fn publish(mut self, revision: Revision) -> Result<Index> {
        self.hashes.sync()?;
        self.records.write(&None::<Record>, &[])?;
        self.records.flush()?;

        failpoint::reached("tree-copy: index");
        let path = path(&self.folder, revision);
        fs::rename(self.folder.join(DRAFT), &path).context("create", &path)?;
        Ok(Index { folder: self.folder, revision, header: self.header })
    }
}
