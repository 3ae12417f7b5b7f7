//! The attributes that a copy keeps for a file, a folder or any other entry of a tree.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::path::TreePath;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    pub path: TreePath,
    pub kind: Kind,
    pub attributes: Attributes,
    /// The length of a file, and zero for other kinds.
    pub size: u64,
    /// The part of `size` that takes space on the disk.
    pub allocated: u64,
}

impl Entry {
    pub fn hard_link(path: TreePath, first: TreePath) -> Self {
        Self { path, kind: Kind::HardLink(first), attributes: Attributes::default(), size: 0, allocated: 0 }
    }
}

/// The part of an entry that changes only if the entry is created anew.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    Folder,
    File,
    Symlink(Vec<u8>),
    /// A further name of an earlier entry, which holds the attributes and the contents.
    HardLink(TreePath),
    Fifo,
    Socket,
    CharacterDevice(u64),
    BlockDevice(u64),
}

/// Extended attributes by name. They include ACLs and file capabilities.
pub type Xattrs = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Attributes {
    pub owner: u32,
    pub group: u32,
    pub mode: u16,
    pub accessed: Time,
    pub modified: Time,
    pub xattrs: Xattrs,
}

impl Attributes {
    /// Ignores the access time, since reading a tree does not count as changing it.
    pub fn matches(&self, other: &Self) -> bool {
        self.owner == other.owner
            && self.group == other.group
            && self.mode == other.mode
            && self.modified == other.modified
            && self.xattrs == other.xattrs
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Time {
    pub seconds: i64,
    pub nanoseconds: u32,
}

impl Time {
    pub fn as_nanos(self) -> i128 {
        i128::from(self.seconds) * 1_000_000_000 + i128::from(self.nanoseconds)
    }
}

impl From<rustix::fs::StatxTimestamp> for Time {
    fn from(time: rustix::fs::StatxTimestamp) -> Self {
        Self { seconds: time.tv_sec, nanoseconds: time.tv_nsec }
    }
}

impl From<Time> for rustix::fs::Timespec {
    fn from(time: Time) -> Self {
        Self { tv_sec: time.seconds, tv_nsec: time.nanoseconds.into() }
    }
}
