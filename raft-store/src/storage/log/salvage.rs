//! Reads what is left of a log that may be damaged. Changes nothing.
//!
//! An entry can be used only if it has all entries before it. Those behind the damage still show how much is lost, and
//! who the members of the group are.

use std::path::Path;

use openraft::entry::RaftEntry as _;

use super::record::{self, HEAD_BYTES, Head, Kind, RECORD_HEAD_BYTES};
use super::{Error, segment};
use crate::raft_types::{Entry, Members, Payload};
use crate::storage::disk::{self, at};
use crate::storage::key::DataKey;

#[derive(Debug, Default)]
pub(crate) struct SalvagedLog {
    /// The entries that follow each other without a gap.
    pub(crate) entries: Vec<Entry>,
    /// The number of entries that are known to have followed.
    pub(crate) lost: u64,
    /// The last members of the group that an entry from the first one on names. That entry may be behind the damage.
    pub(crate) members: Option<Members>,
}

/// Reads the log in `dir` from the entry `first` on.
pub(crate) fn salvage(dir: &Path, key: &DataKey, first: u64) -> Result<SalvagedLog, Error> {
    let (mut salvaged, mut next, mut end) = (SalvagedLog::default(), first, first);
    for path in segment::list(dir)? {
        let bytes = disk::read(&path).map_err(at(&path))?;
        if let Head::Format(found) = record::read_segment_head(&bytes) {
            return Err(Error::Format { path, found });
        }
        let mut offset = HEAD_BYTES;
        while let Some((start, found)) = record::find(&bytes, offset) {
            offset = start + RECORD_HEAD_BYTES + found.body.len();
            end = end.max(found.index + 1);
            if found.kind == Kind::Committed {
                continue;
            }
            let plaintext = record::decrypt(key, &found)
                .ok_or_else(|| Error::Key { path: path.clone(), offset: start as u64 })?;
            let Some(entry) = segment::decode(&plaintext).filter(|entry| entry.index() == found.index) else {
                continue;
            };
            if let Payload::Membership(members) = &entry.payload
                && found.index >= first
            {
                salvaged.members = Some(members.clone());
            }
            if entry.index() == next {
                salvaged.entries.push(entry);
                next += 1;
            }
        }
    }
    salvaged.lost = end - next;
    Ok(salvaged)
}
