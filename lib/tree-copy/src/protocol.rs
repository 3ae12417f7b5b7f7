//! A sender's requests to the side copies, as calls and as messages.
//!
//! The encoding depends on the order of fields and variants, and journals outlive upgrades. So only append
//! variants, here and in `entry`.

use std::fs::File;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::entry::{Attributes, Entry, Kind};
use crate::error::Result;
use crate::path::TreePath;
use crate::tree::blocks::{Block, Key};

pub const VERSION: u32 = 1;

/// The state of a group of trees at one instant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generation {
    /// The caller's name for it, of at most 256 bytes.
    pub id: String,
    pub taken_at: SystemTime,
}

/// A random name for the exact contents of a side copy. An index describes one revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision(pub u128);

impl Revision {
    pub fn random() -> Self {
        Self(rand::random())
    }
}

/// The durable state of a side copy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct State {
    pub revision: Revision,
    pub generation: Option<Generation>,
}

/// A step of a pass. A pass has the same result if it is interrupted and applied again from its start.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Change {
    /// Removes an entry and everything below it.
    Remove(TreePath),
    /// Replaces whatever is at the path. A new file is empty and open.
    Create(TreePath, Kind),
    /// Opens an existing file for the next three kinds of changes.
    Open(TreePath),
    Resize(u64),
    Write {
        offset: u64,
    },
    PunchHole {
        offset: u64,
        length: u64,
    },
    /// The last change of each entry except a hard link, and of each folder that has gained or lost entries.
    Finish(TreePath, Attributes),
}

/// The contents that go with a [`Change::Write`].
#[derive(Clone, Copy, Default)]
pub struct Data<'a> {
    pub bytes: &'a [u8],
    /// A file that has these bytes at the same offset and never changes, so that a copy can share them.
    pub clone: Option<&'a File>,
}

impl<'a> From<&'a [u8]> for Data<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Self { bytes, clone: None }
    }
}

/// A part of a side copy's description. A file's blocks precede its entry.
#[derive(Debug, Serialize, Deserialize)]
pub enum Scanned {
    Blocks(Vec<Block>),
    Entry(Entry),
}

pub trait Sink {
    fn apply(&mut self, change: Change, data: Data<'_>) -> Result<()>;

    /// Makes the open file a reflink of another, and returns whether that has worked.
    fn reflink(&mut self, _: &File) -> bool {
        false
    }
}

/// The side copies of a group, which both sides number alike.
pub trait Destination: Sink + Send {
    /// Returns the state of each copy, unless its contents are unknown.
    fn hello(&mut self, copies: usize) -> Result<Vec<Option<State>>>;

    /// Reads a whole copy, for a sender that has no index of it.
    fn scan(
        &mut self,
        copy: usize,
        key: &Key,
        each: &mut dyn FnMut(Scanned) -> Result<()>,
    ) -> Result<Revision>;

    /// Fails unless each copy has room to grow by its number of bytes.
    fn check_space(&mut self, growth: Vec<u64>) -> Result<()>;

    /// Selects the copy to which the following changes apply.
    fn begin(&mut self, copy: usize) -> Result<()>;

    /// Names the result of these changes. A pass without changes needs no end.
    fn end(&mut self, revision: Revision) -> Result<()>;

    /// Returns once all copies durably hold the generation.
    fn commit(&mut self, generation: &Generation) -> Result<()>;

    fn close(&mut self) -> Result<()>;
}

/// A call of [`Destination`]. All but `Begin` and `Change` are answered.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    Hello { version: u32, copies: usize },
    Scan { copy: usize, key: Box<Key> },
    CheckSpace { growth: Vec<u64> },
    Begin { copy: usize },
    Change(Change),
    End(Revision),
    Commit(Generation),
    Close,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// May come at any time, and ends the session.
    Failed {
        message: String,
        no_space: bool,
    },
    Done,
    States(Vec<Option<State>>),
    Scanned(Scanned),
    ScanEnded(Revision),
}
