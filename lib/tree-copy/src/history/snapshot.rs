//! Reads parts of a tree that stands still, in the form of a step.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustix::fs::{OFlags, SeekFrom, Statx};
use rustix::io::Errno;

use super::step::{Extent, Record, Visitor};
use crate::entry::{Entry, Kind};
use crate::error::{Context, Result};
use crate::path::TreePath;
use crate::tree::links::{Links, has_several_names};
use crate::tree::root::{Place, unless_vanished};
use crate::tree::walk::Walk;

const EXTENT_BYTES: u64 = 512 << 10;

pub struct Snapshot<'a> {
    tree: PathBuf,
    walk: Walk,
    /// A folder for temporary files.
    work: &'a Path,
    /// Few trees have hard links, so this is filled only when the first one is met.
    links: Option<Links<()>>,
}

impl<'a> Snapshot<'a> {
    pub fn new(tree: &Path, work: &'a Path) -> Result<Self> {
        Ok(Self { tree: tree.to_owned(), walk: Walk::new(tree)?, work, links: None })
    }

    /// Visits all that is at and below `top`. A file for which `is_base` holds is passed on instead of being read.
    /// Returns the size of the files.
    pub fn whole(
        &mut self,
        top: &TreePath,
        visitor: &mut dyn Visitor,
        is_base: impl Fn(&Entry, &Statx) -> bool,
    ) -> Result<u64> {
        if self.stat(top)?.is_none() {
            return visitor.record(&Record::Absent(top.clone())).map(|()| 0);
        }

        let mut bytes = 0;
        self.walk.restart_at(top.clone());
        while let Some((path, stat)) = self.walk.next()? {
            if let Some(first) = self.first_name(&stat)?.filter(|first| *first != path) {
                visitor.record(&Record::Whole(Entry::hard_link(path, first)))?;
                continue;
            }
            let Some(entry) = self.walk.describe(&path, &stat)? else { continue };

            // The top folder of a tree is never replaced.
            let record = if path == TreePath::ROOT { Record::Edited } else { Record::Whole };
            visitor.record(&record(entry.clone()))?;
            bytes += entry.allocated;

            if entry.size > 0 {
                let file = self.open(&path)?;
                if is_base(&entry, &stat) {
                    visitor.base(&file)?;
                } else {
                    read(&file, &path, 0..entry.size, &mut |extent| visitor.extent(extent))?;
                }
            }
        }
        Ok(bytes)
    }

    /// Visits an entry's attributes, and these ascending ranges of its contents.
    pub fn edited(
        &mut self,
        path: &TreePath,
        ranges: &[Range<u64>],
        visitor: &mut dyn Visitor,
    ) -> Result<()> {
        let Some(stat) = self.stat(path)? else { return Ok(()) };
        let Some(entry) = self.walk.describe(path, &stat)? else { return Ok(()) };
        visitor.record(&Record::Edited(entry.clone()))?;

        if entry.kind == Kind::File && !ranges.is_empty() {
            let file = self.open(path)?;
            for range in ranges {
                read(&file, path, range.clone(), &mut |extent| visitor.extent(extent))?;
            }
        }
        Ok(())
    }

    fn stat(&mut self, path: &TreePath) -> Result<Option<Statx>> {
        unless_vanished(self.walk.root.locate(path).and_then(Place::stat)).context("inspect", path)
    }

    fn open(&mut self, path: &TreePath) -> Result<File> {
        self.walk.root.locate(path).and_then(|place| place.open_file(OFlags::RDONLY)).context("open", path)
    }

    fn first_name(&mut self, stat: &Statx) -> Result<Option<TreePath>> {
        if !has_several_names(stat) {
            return Ok(None);
        }
        let links = self.links.take().map_or_else(|| self.find_links(), Ok)?;
        Ok(self.links.insert(links).first_name(stat)?.map(|(first, ())| first))
    }

    fn find_links(&self) -> Result<Links<()>> {
        let mut links = Links::new(self.work)?;
        let mut walk = Walk::new(&self.tree)?;
        while let Some((path, stat)) = walk.next()? {
            if links.first_name(&stat)?.is_none() {
                links.remember(&path, &stat, ())?;
            }
        }
        Ok(links)
    }
}

/// Visits a range that lies within the file. `path` names it in errors.
pub fn read(
    file: &File,
    path: &TreePath,
    range: Range<u64>,
    each: &mut dyn FnMut(Extent<'_>) -> Result<()>,
) -> Result<()> {
    let mut buffer = Vec::new();
    let mut position = range.start;

    while position < range.end {
        let data = next_data(file, position..range.end).context("read", path)?;
        if position < data.start {
            each(Extent::Hole(position..data.start))?;
        }

        for offset in data.clone().step_by(EXTENT_BYTES as usize) {
            buffer.resize(EXTENT_BYTES.min(data.end - offset) as usize, 0);
            file.read_exact_at(&mut buffer, offset).context("read", path)?;
            each(Extent::Bytes { offset, bytes: &buffer })?;
        }
        position = data.end;
    }
    Ok(())
}

/// The first part of the range that may hold data. It is empty and at the end if there is none.
fn next_data(file: &File, range: Range<u64>) -> rustix::io::Result<Range<u64>> {
    let start = match rustix::fs::seek(file, SeekFrom::Data(range.start)) {
        Err(Errno::NXIO) => range.end,
        start => start?.min(range.end),
    };
    // The search for a hole may run to the end of a large file, which is too slow for each page.
    if range.end - start <= EXTENT_BYTES / 8 {
        return Ok(start..range.end);
    }
    Ok(start..rustix::fs::seek(file, SeekFrom::Hole(start))?.min(range.end))
}
