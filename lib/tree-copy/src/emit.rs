//! Passes changes on to a sink, and adds those that they imply: a file is opened before its first edit, and a
//! folder gets its attributes back after its last entry, since creating and removing entries changes its times.

use std::fs::File;
use std::ops::Range;

use crate::entry::{Attributes, Entry, Kind};
use crate::error::Result;
use crate::path::TreePath;
use crate::protocol::{Change, Data, Sink};

pub struct Emitter<'a> {
    sink: &'a mut dyn Sink,
    /// The current entry, after the folders above it.
    unfinished: Vec<Unfinished>,
    changed_entries: u64,
}

struct Unfinished {
    path: TreePath,
    attributes: Attributes,
    status: Status,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Status {
    Untouched,
    Touched,
    /// The sink accepts edits of the contents.
    Open,
}

impl<'a> Emitter<'a> {
    pub fn new(sink: &'a mut dyn Sink) -> Self {
        Self { sink, unfinished: Vec::new(), changed_entries: 0 }
    }

    /// Turns to an entry that the copy has. Entries must come in order, and include all folders.
    pub fn enter(&mut self, entry: &Entry) -> Result<()> {
        self.leave_for(&entry.path)?;
        let attributes = entry.attributes.clone();
        self.unfinished.push(Unfinished { path: entry.path.clone(), attributes, status: Status::Untouched });
        Ok(())
    }

    /// Creates an entry, and turns to it.
    pub fn create(&mut self, entry: &Entry) -> Result<()> {
        self.change_parent(&entry.path, Change::Create(entry.path.clone(), entry.kind.clone()))?;
        if let Kind::HardLink(_) = entry.kind {
            self.changed_entries += 1;
        } else {
            self.enter(entry)?;
            self.raise(Status::Open);
        }
        Ok(())
    }

    pub fn remove(&mut self, path: &TreePath) -> Result<()> {
        self.changed_entries += 1;
        self.change_parent(path, Change::Remove(path.clone()))
    }

    /// Makes sure that the current entry's attributes are sent.
    pub fn touch(&mut self) {
        self.raise(Status::Touched);
    }

    pub fn resize(&mut self, size: u64) -> Result<()> {
        self.edit(Change::Resize(size), Data::default())
    }

    pub fn write(&mut self, offset: u64, data: Data<'_>) -> Result<()> {
        self.edit(Change::Write { offset }, data)
    }

    pub fn punch_hole(&mut self, range: Range<u64>) -> Result<()> {
        self.edit(Change::PunchHole { offset: range.start, length: range.end - range.start }, Data::default())
    }

    /// Gives the file that was just created the contents of another, if the sink can do that with a reflink.
    pub fn reflink(&mut self, file: &File) -> bool {
        self.sink.reflink(file)
    }

    /// Returns the number of entries that have changed.
    pub fn finish(mut self) -> Result<u64> {
        self.leave_for(&TreePath::ROOT)?;
        Ok(self.changed_entries)
    }

    fn edit(&mut self, change: Change, data: Data<'_>) -> Result<()> {
        if let Some(file) = self.unfinished.last().filter(|file| file.status != Status::Open) {
            self.sink.apply(Change::Open(file.path.clone()), Data::default())?;
            self.raise(Status::Open);
        }
        self.sink.apply(change, data)
    }

    fn change_parent(&mut self, path: &TreePath, change: Change) -> Result<()> {
        self.leave_for(path)?;
        self.touch();
        self.sink.apply(change, Data::default())
    }

    fn raise(&mut self, status: Status) {
        if let Some(current) = self.unfinished.last_mut() {
            current.status = current.status.max(status);
        }
    }

    /// Finishes all entries but the folders above `path`.
    fn leave_for(&mut self, path: &TreePath) -> Result<()> {
        while let Some(left) = self.unfinished.pop_if(|entry| !path.is_below(&entry.path)) {
            if left.status != Status::Untouched {
                self.changed_entries += 1;
                self.sink.apply(Change::Finish(left.path, left.attributes), Data::default())?;
            }
        }
        Ok(())
    }
}
