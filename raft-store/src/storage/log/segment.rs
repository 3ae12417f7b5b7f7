//! Segment files: reads them at start, appends records, and truncates them.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::entry::RaftEntry as _;
use prost::Message;

use super::Error;
use super::index::{Index, Location};
use super::record::{self, HEAD_BYTES, Head, Kind, RECORD_HEAD_BYTES, Record};
use super::reserve::Reserve;
use crate::raft_types::{Entry, codec};
use crate::storage::disk::{self, File, at};
use crate::storage::key::DataKey;

/// The step by which small writes grow a file.
const PREALLOCATED_BYTES: u64 = 256 << 10;

/// An open file of consecutive entries.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) path: PathBuf,
    pub(super) file: Arc<File>,
    pub(super) first: u64,
    /// The offset of each entry.
    pub(super) starts: Vec<u64>,
    /// The offset at which the next record begins.
    pub(super) bytes: u64,
    /// The length of the file. The space after the last record is filled with zeros.
    pub(super) preallocated: u64,
    /// The epoch of the data key when the segment was created. No record in it has an older key.
    pub(super) epoch: u64,
}

impl Segment {
    /// Creates a segment, which is durable once this returns.
    pub(super) fn create(dir: &Path, first: u64, epoch: u64) -> Result<Self, disk::Error> {
        let path = dir.join(format!("log-{first:020}"));
        let make = || {
            let file = disk::create(&path)?;
            file.write_all_at(&record::segment_head(first), 0)?;
            disk::sync(&file, &path)?;
            Ok(file)
        };
        let file = Arc::new(make().map_err(at(&path))?);
        disk::sync_dir(dir)?;
        let bytes = HEAD_BYTES as u64;
        Ok(Self { path, file, first, starts: Vec::new(), bytes, preallocated: bytes, epoch })
    }

    /// Appends records; `starts` are the offsets of the entries among them. They are durable once this returns.
    ///
    /// A file that must grow gets much more space, filled with zeros, up to `most` bytes. Writes inside of allocated
    /// space are durable sooner, and hardly ever take many times as long. If the disk is full, the records get space of
    /// the `reserve`.
    pub(super) fn append(
        &mut self,
        mut records: Vec<u8>,
        starts: Vec<u64>,
        most: u64,
        reserve: &mut Reserve,
    ) -> Result<(), disk::Error> {
        let (needed, end) = (records.len(), self.bytes + records.len() as u64);
        if end > self.preallocated {
            // After a large write, the next one would hardly fit into the zeros.
            let step = if needed as u64 > PREALLOCATED_BYTES / 4 { 1 } else { PREALLOCATED_BYTES };
            self.preallocated = end.next_multiple_of(step).min(most).max(end);
            records.resize(offset(self.preallocated - self.bytes), 0);
        }
        let mut written = self.file.write_all_at(&records, self.bytes);
        // The records may still fit once the extra space is given back.
        let mut has_extra = records.len() > needed;
        while written.as_ref().is_err_and(|error| error.kind() == ErrorKind::StorageFull) {
            if has_extra {
                self.preallocated = end;
            } else if reserve.release() {
                // The program that has filled the disk would take the rest of the part before the next write.
                self.preallocated = (self.bytes + reserve.part_bytes() / 2).min(most).max(end);
            } else {
                break;
            }
            records.resize(offset(self.preallocated - self.bytes), 0);
            has_extra = records.len() > needed;

            let freed = self.file.set_len(self.bytes);
            written = freed.and_then(|()| self.file.write_all_at(&records, self.bytes));
        }
        written.and_then(|()| disk::sync(&self.file, &self.path)).map_err(at(&self.path))?;
        self.bytes = end;
        self.starts.extend(starts);
        Ok(())
    }

    /// Gives back the unused space at the end. The new length is durable once this returns.
    pub(super) fn close(&mut self) -> Result<(), disk::Error> {
        if self.preallocated > self.bytes { self.cut(self.bytes) } else { Ok(()) }
    }

    /// Returns the index of the next entry.
    pub(super) fn next(&self) -> u64 {
        self.first + self.starts.len() as u64
    }

    pub(super) fn remove(self) -> Result<(), disk::Error> {
        disk::remove(&self.path)
    }

    /// Removes the entries from `index` on. The removal is durable once this returns.
    pub(super) fn truncate_from(&mut self, index: u64) -> Result<(), disk::Error> {
        let keep = usize::try_from(index.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let Some(&bytes) = self.starts.get(keep) else { return Ok(()) };
        self.starts.truncate(keep);
        self.cut(bytes)
    }

    /// Writes the contents of the file again from the offset `durable` on. Only what is before that is known to be
    /// durable: the rest may be in the page cache alone, after a process was killed or after an fsync failed. Linux
    /// considers pages clean after a failed fsync, so that another fsync would not write them.
    fn rewrite(&self, found: &[u8], durable: u64) -> Result<(), disk::Error> {
        let rest = &found[offset(durable)..offset(self.preallocated)];
        let written = self.file.write_all_at(rest, durable).and_then(|()| disk::sync(&self.file, &self.path));
        written.map_err(at(&self.path))
    }

    fn cut(&mut self, bytes: u64) -> Result<(), disk::Error> {
        let cut = self.file.set_len(bytes).and_then(|()| disk::sync(&self.file, &self.path));
        cut.map_err(at(&self.path))?;
        self.bytes = bytes;
        self.preallocated = bytes;
        Ok(())
    }
}

/// Opens all segments and fills `index`, in which `purged` is set already. The entries before `known_end` were durable.
pub(super) fn load(
    dir: &Path,
    key: &DataKey,
    known_end: u64,
    index: &mut Index,
) -> Result<Vec<Segment>, Error> {
    let paths = list(dir)?;
    let mut segments = Vec::with_capacity(paths.len());
    for (position, path) in paths.iter().enumerate() {
        let last = position + 1 == paths.len();
        if let Some(segment) = load_one(path, key, last, known_end, index)? {
            segments.push(segment);
        }
        index.evict();
    }
    if index.next() < known_end {
        return Err(Error::Cut { dir: dir.into(), end: index.next() });
    }
    disk::sync_dir(dir)?;
    Ok(segments)
}

/// Returns the segment files in the order of their entries.
pub(super) fn list(dir: &Path) -> Result<Vec<PathBuf>, disk::Error> {
    let is_one = |name: &str| name.starts_with("log-") && !name.contains('.');
    let mut paths = disk::list(dir)?;
    paths.retain(|path| path.file_name().and_then(|name| name.to_str()).is_some_and(is_one));
    Ok(paths)
}

/// Returns `None` if the file was being created when the power failed.
fn load_one(
    path: &Path,
    key: &DataKey,
    last: bool,
    known_end: u64,
    index: &mut Index,
) -> Result<Option<Segment>, Error> {
    let file = disk::open(path).map_err(at(path))?;
    let bytes = disk::read(path).map_err(at(path))?;
    let first = match record::read_segment_head(&bytes) {
        Head::First(first) => first,
        Head::Format(found) => return Err(Error::Format { path: path.into(), found }),
        Head::Damaged if last && bytes.len() <= HEAD_BYTES => {
            disk::remove(path)?;
            return Ok(None);
        }
        Head::Damaged => return Err(Error::Damaged { path: path.into(), offset: 0 }),
    };
    let mut segment = Segment {
        path: path.into(),
        file: Arc::new(file),
        first,
        starts: Vec::new(),
        bytes: HEAD_BYTES as u64,
        preallocated: bytes.len() as u64,
        epoch: 0,
    };
    let mut durable = 0;
    while let Some(found) = record::read(&bytes[offset(segment.bytes)..]) {
        load_record(&mut segment, &found, key, index)?;
        durable = found.durable;
    }
    let end = offset(segment.bytes);
    let is_preallocated = last && bytes[end..].iter().all(|byte| *byte == 0);
    if end < bytes.len() && !is_preallocated {
        if !last || index.next() < known_end || record::was_durable(&bytes, end) {
            return Err(Error::Damaged { path: path.into(), offset: segment.bytes });
        }
        tracing::warn!(path = %path.display(), offset = end, "removed an incomplete record at the end of the log: it was never acknowledged");
        segment.cut(segment.bytes)?;
    }
    if last {
        segment.rewrite(&bytes, durable)?;
    }
    Ok(Some(segment))
}

fn offset(bytes: u64) -> usize {
    usize::try_from(bytes).expect("segments fit in memory")
}

fn load_record(
    segment: &mut Segment,
    found: &Record<'_>,
    key: &DataKey,
    index: &mut Index,
) -> Result<(), Error> {
    let damaged = |segment: &Segment| Error::Damaged { path: segment.path.clone(), offset: segment.bytes };
    let plaintext = record::decrypt(key, found)
        .ok_or_else(|| Error::Key { path: segment.path.clone(), offset: segment.bytes })?;
    let bytes = RECORD_HEAD_BYTES + found.body.len();
    match found.kind {
        Kind::Committed => {
            let id = proto::store::LogId::decode(&plaintext[..]).map_err(|_| damaged(segment))?;
            index.committed = index.committed.max(Some(codec::get_log_id(id)));
        }
        Kind::Entry => {
            let entry = decode(&plaintext).filter(|entry| entry.index() == found.index);
            let entry =
                entry.filter(|entry| entry.index() == segment.next()).ok_or_else(|| damaged(segment))?;
            let expected = index.next();
            if entry.index() > expected {
                return Err(Error::Gap { path: segment.path.clone(), expected, found: entry.index() });
            }
            if entry.index() == expected {
                let place = Location { file: segment.file.clone(), offset: segment.bytes, bytes };
                index.push(&entry, Some(place));
            }
            segment.starts.push(segment.bytes);
        }
    }
    segment.bytes += bytes as u64;
    Ok(())
}

/// Reads an entry back.
pub(super) fn read_at(place: &Location, key: &DataKey) -> Option<Entry> {
    let mut bytes = vec![0; place.bytes];
    place.file.read_exact_at(&mut bytes, place.offset).ok()?;
    let plaintext = record::decrypt(key, &record::read(&bytes)?)?;
    decode(&plaintext)
}

pub(super) fn decode(plaintext: &[u8]) -> Option<Entry> {
    codec::get_entry(proto::store::Entry::decode(plaintext).ok()?).ok()
}
