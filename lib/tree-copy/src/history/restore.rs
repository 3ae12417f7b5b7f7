//! Turns the earlier state in a step into the changes that bring it back.

use std::fs::File;
use std::path::Path;

use super::snapshot;
use super::step::{Extent, Record, Visitor};
use crate::disk::{Budget, ENTRY_BYTES};
use crate::emit::Emitter;
use crate::entry::Kind;
use crate::error::{Context, Result};
use crate::path::TreePath;
use crate::progress::Meter;
use crate::protocol::Sink;

pub struct Restorer<'a, 'm> {
    emitter: Emitter<'a>,
    budget: Budget,
    meter: &'a mut Meter<'m>,
    /// The path and the size of the latest entry.
    path: TreePath,
    size: u64,
}

impl<'a, 'm> Restorer<'a, 'm> {
    /// `sink` writes to the file system of `folder`.
    pub fn new(sink: &'a mut dyn Sink, folder: &Path, meter: &'a mut Meter<'m>) -> Self {
        let emitter = Emitter::new(sink);
        Self { emitter, budget: Budget::new(folder, 0), meter, path: TreePath::ROOT, size: 0 }
    }

    pub fn finish(self) -> Result<()> {
        self.emitter.finish().map(drop)
    }
}

impl Visitor for Restorer<'_, '_> {
    fn record(&mut self, record: &Record) -> Result<()> {
        self.meter.tick()?;
        let entry = match record {
            Record::Absent(path) => return self.emitter.remove(path),
            Record::Whole(entry) => {
                self.budget.spend(ENTRY_BYTES)?;
                self.emitter.create(entry)?;
                entry
            }
            Record::Edited(entry) => {
                self.emitter.enter(entry)?;
                self.emitter.touch();
                entry
            }
        };

        self.path = entry.path.clone();
        self.size = entry.size;
        if entry.kind == Kind::File { self.emitter.resize(entry.size) } else { Ok(()) }
    }

    fn base(&mut self, file: &File) -> Result<()> {
        if self.emitter.reflink(file) {
            return self.emitter.resize(self.size);
        }

        let path = self.path.clone();
        let length = file.metadata().context("inspect", &path)?.len().min(self.size);
        snapshot::read(file, &path, 0..length, &mut |extent| self.extent(extent))
    }

    fn extent(&mut self, extent: Extent<'_>) -> Result<()> {
        match extent {
            Extent::Bytes { offset, bytes } => {
                self.budget.spend(bytes.len() as u64)?;
                self.meter.progress.read_bytes += bytes.len() as u64;
                self.meter.tick()?;
                self.emitter.write(offset, bytes.into())
            }
            Extent::Hole(range) => self.emitter.punch_hole(range),
        }
    }
}
