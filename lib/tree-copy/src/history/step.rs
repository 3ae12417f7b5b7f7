//! The format of a step: the earlier state of each path that has changed, in the order of the paths.
//!
//! A step is a folder. Its file `records` has the records, each followed by its extents in ascending order. A large
//! file that was removed stays as a hard link beside it, so that a deletion needs no space.
//!
//! Steps outlive upgrades, so only append variants.

use std::fs::File;
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD};
use serde::{Deserialize, Serialize};

use crate::disk::{self, Budget};
use crate::entry::Entry;
use crate::error::{Context, Result};
use crate::frame::{self, Frames};
use crate::path::TreePath;
use crate::progress::{Meter, Observer};
use crate::tree::root::proc_path;

const RECORDS: &str = "records";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The random name of its folder.
    name: u64,
    pub bytes: u64,
}

impl Step {
    /// The step of a tree that has not changed while others of its group have. It has no folder.
    pub const EMPTY: Self = Self { name: 0, bytes: 0 };

    pub fn is_empty(&self) -> bool {
        *self == Self::EMPTY
    }

    pub fn folder(&self, history: &Path) -> PathBuf {
        history.join(format!("{:016x}", self.name))
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Record {
    /// Nothing was at this path.
    Absent(TreePath),
    /// The entry replaces whatever is at its path. All entries below it have records too.
    Whole(Entry),
    /// The entry is still there, but had these attributes, this size, and the extents that follow.
    Edited(Entry),
}

impl Record {
    pub fn path(&self) -> &TreePath {
        match self {
            Self::Absent(path) => path,
            Self::Whole(entry) | Self::Edited(entry) => &entry.path,
        }
    }
}

/// A part of a file's contents.
#[derive(Clone)]
pub enum Extent<'a> {
    Bytes { offset: u64, bytes: &'a [u8] },
    Hole(Range<u64>),
}

impl Extent<'_> {
    pub fn range(&self) -> Range<u64> {
        match self {
            Self::Bytes { offset, bytes } => *offset..offset + bytes.len() as u64,
            Self::Hole(range) => range.clone(),
        }
    }

    /// `part` lies within the extent.
    pub fn slice(&self, part: Range<u64>) -> Self {
        match self {
            Self::Bytes { offset, bytes } => {
                let bytes = &bytes[(part.start - offset) as usize..(part.end - offset) as usize];
                Self::Bytes { offset: part.start, bytes }
            }
            Self::Hole(_) => Self::Hole(part),
        }
    }
}

/// Takes an earlier state of a tree, in the order of a step.
pub trait Visitor {
    fn record(&mut self, record: &Record) -> Result<()>;

    /// Takes the initial contents of a whole file from a file that never changes.
    fn base(&mut self, file: &File) -> Result<()>;

    fn extent(&mut self, extent: Extent<'_>) -> Result<()>;
}

#[derive(Serialize, Deserialize)]
enum Item {
    Record(Record),
    /// The name of a hard link in the step's folder.
    Base(u64),
    Bytes {
        offset: u64,
    },
    Hole(Range<u64>),
    End,
}

pub struct Writer<'a> {
    step: Step,
    folder: PathBuf,
    frames: Frames<File>,
    budget: Budget,
    meter: Meter<'a>,
    bases: u64,
}

impl<'a> Writer<'a> {
    pub fn create(history: &Path, observer: &'a dyn Observer) -> Result<Self> {
        let step = Step { name: rand::random(), bytes: 0 };
        let folder = step.folder(history);
        disk::ensure_folder(&folder)?;

        let frames = Frames::create(&folder.join(RECORDS))?;
        Ok(Self {
            step,
            frames,
            budget: Budget::new(&folder, 0),
            folder,
            meter: Meter::new(observer),
            bases: 0,
        })
    }

    /// Makes the step durable.
    pub fn finish(mut self) -> Result<Step> {
        self.write(&Item::End, &[])?;
        self.frames.sync()?;
        disk::sync(&self.folder)?;
        Ok(self.step)
    }

    fn write(&mut self, item: &Item, data: &[u8]) -> Result<()> {
        self.meter.tick()?;
        let length = self.frames.write(item, data)?;
        self.step.bytes += length;
        self.budget.spend(length)
    }
}

impl Visitor for Writer<'_> {
    fn record(&mut self, record: &Record) -> Result<()> {
        self.write(&Item::Record(record.clone()), &[])
    }

    fn base(&mut self, file: &File) -> Result<()> {
        self.bases += 1;
        let link = self.folder.join(self.bases.to_string());
        rustix::fs::linkat(CWD, proc_path(file.as_fd()), CWD, &link, AtFlags::SYMLINK_FOLLOW)
            .context("create", &link)?;

        self.step.bytes += file.metadata().context("inspect", &link)?.blocks() * 512;
        self.write(&Item::Base(self.bases), &[])
    }

    fn extent(&mut self, extent: Extent<'_>) -> Result<()> {
        match extent {
            Extent::Bytes { offset, bytes } => self.write(&Item::Bytes { offset }, bytes),
            Extent::Hole(range) => self.write(&Item::Hole(range), &[]),
        }
    }
}

/// Adds up the bytes that a [`Writer`] would take.
pub struct SizeCounter<'a> {
    pub bytes: u64,
    meter: Meter<'a>,
}

impl<'a> SizeCounter<'a> {
    pub fn new(observer: &'a dyn Observer) -> Self {
        Self { bytes: 0, meter: Meter::new(observer) }
    }

    fn count(&mut self, item: &Item, data: &[u8]) -> Result<()> {
        self.bytes += frame::length(item, data)?;
        self.meter.tick()
    }
}

impl Visitor for SizeCounter<'_> {
    fn record(&mut self, record: &Record) -> Result<()> {
        self.count(&Item::Record(record.clone()), &[])
    }

    fn base(&mut self, file: &File) -> Result<()> {
        self.bytes += file.metadata().context("inspect", proc_path(file.as_fd()))?.blocks() * 512;
        self.count(&Item::Base(0), &[])
    }

    fn extent(&mut self, extent: Extent<'_>) -> Result<()> {
        match extent {
            Extent::Bytes { offset, bytes } => self.count(&Item::Bytes { offset }, bytes),
            Extent::Hole(range) => self.count(&Item::Hole(range), &[]),
        }
    }
}

pub struct Reader {
    folder: PathBuf,
    frames: Frames<File>,
    next: Item,
    /// The data of `next`.
    bytes: Vec<u8>,
}

impl Reader {
    pub fn open(folder: &Path) -> Result<Self> {
        let frames = Frames::open(&folder.join(RECORDS))?;
        let mut reader = Self { folder: folder.to_owned(), frames, next: Item::End, bytes: Vec::new() };
        reader.advance()?;
        Ok(reader)
    }

    /// The next record, once the contents of the previous one are read or skipped.
    pub fn record(&self) -> Option<&Record> {
        match &self.next {
            Item::Record(record) => Some(record),
            _ => None,
        }
    }

    pub fn base(&self) -> Result<Option<File>> {
        let Item::Base(name) = self.next else { return Ok(None) };
        let path = self.folder.join(name.to_string());
        File::open(&path).map(Some).context("open", path)
    }

    pub fn extent(&self) -> Option<Extent<'_>> {
        match &self.next {
            Item::Bytes { offset } => Some(Extent::Bytes { offset: *offset, bytes: &self.bytes }),
            Item::Hole(range) => Some(Extent::Hole(range.clone())),
            _ => None,
        }
    }

    /// Moves past a record, a base or an extent.
    pub fn advance(&mut self) -> Result<()> {
        let (item, bytes) = self.frames.read_with_data()?;
        self.next = item;
        self.bytes.clear();
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    pub fn skip_contents(&mut self) -> Result<()> {
        while !matches!(self.next, Item::Record(_) | Item::End) {
            self.advance()?;
        }
        Ok(())
    }
}
