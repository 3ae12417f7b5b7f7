//! Notes what the changes of a session are about to replace, and then writes that as a step.
//!
//! The changes wait in a journal meanwhile, so the tree still shows the previous point. A step that finds no room
//! therefore fails the session, and leaves the copy whole.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustix::fs::{OFlags, Statx};

use super::History;
use super::snapshot::Snapshot;
use super::step::Step;
use crate::entry::Entry;
use crate::error::{Context, Result};
use crate::path::TreePath;
use crate::protocol::Change;
use crate::tree::root::Root;

/// A sender's block has two pages, of which a program may have changed only one.
const PAGE_BYTES: usize = 4 << 10;

/// A smaller file takes less space in the step than as a file of its own.
const MIN_LINKED_BYTES: u64 = 64 << 10;

pub struct Recorder {
    tree: PathBuf,
    root: Root,
    /// The paths at which the session removes or creates an entry.
    replaced: BTreeSet<TreePath>,
    /// The entries that it changes in place, with the ranges that lose their contents.
    edited: BTreeMap<TreePath, Vec<Range<u64>>>,
    open: Option<OpenFile>,
    written_bytes: u64,
    truncated_bytes: u64,
}

/// A file of the previous point that the session is editing.
struct OpenFile {
    path: TreePath,
    file: File,
    size: u64,
}

pub struct Recorded {
    pub step: Step,
    pub written_bytes: u64,
    /// The contents of the files that the session has removed or cut off.
    pub removed_bytes: u64,
}

impl Recorded {
    pub const NOTHING: Self = Self { step: Step::EMPTY, written_bytes: 0, removed_bytes: 0 };
}

impl Recorder {
    pub fn new(tree: &Path) -> Result<Self> {
        Ok(Self {
            tree: tree.to_owned(),
            root: Root::open(tree)?,
            replaced: BTreeSet::new(),
            edited: BTreeMap::new(),
            open: None,
            written_bytes: 0,
            truncated_bytes: 0,
        })
    }

    pub fn note(&mut self, change: &Change, bytes: &[u8]) -> Result<()> {
        match change {
            Change::Remove(path) | Change::Create(path, _) => {
                self.open = None;
                if !self.is_replaced(path) {
                    self.replaced.insert(path.clone());
                }
            }
            Change::Open(path) => {
                self.open = self.begin_edit(path).then(|| self.open_file(path)).transpose()?;
            }
            Change::Finish(path, _) => {
                self.open = None;
                self.begin_edit(path);
            }
            Change::Resize(size) => self.truncated_bytes += self.lose(*size..u64::MAX),
            Change::PunchHole { offset, length } => _ = self.lose(*offset..offset.saturating_add(*length)),
            Change::Write { offset } => {
                self.written_bytes += bytes.len() as u64;
                for page in self.differing_pages(*offset, bytes)? {
                    self.lose(page);
                }
            }
        }
        Ok(())
    }

    pub fn finish(mut self, history: &History, work: &Path) -> Result<Recorded> {
        self.edited.values_mut().for_each(coalesce);
        let mut writer = history.new_step(&())?;
        let mut snapshot = Snapshot::new(&self.tree, work)?;
        let mut removed_bytes = self.truncated_bytes;

        // An earlier pass may write to a file that a later one removes, and so may a pass through another name.
        let stays_intact = |entry: &Entry, stat: &Statx| {
            stat.stx_nlink == 1 && self.edited.get(&entry.path).is_none_or(Vec::is_empty)
        };
        let is_linked =
            |entry: &Entry, stat: &Statx| entry.allocated >= MIN_LINKED_BYTES && stays_intact(entry, stat);

        for path in BTreeSet::from_iter(self.replaced.iter().chain(self.edited.keys())) {
            if *path != TreePath::ROOT && self.is_replaced(&path.parent()) {
                continue;
            }
            match self.edited.get(path).filter(|_| !self.replaced.contains(path)) {
                Some(ranges) => snapshot.edited(path, ranges, &mut writer)?,
                None => removed_bytes += snapshot.whole(path, &mut writer, is_linked)?,
            }
        }
        Ok(Recorded { step: writer.finish()?, written_bytes: self.written_bytes, removed_bytes })
    }

    fn is_replaced(&self, path: &TreePath) -> bool {
        let parent = |path: &TreePath| (*path != TreePath::ROOT).then(|| path.parent());
        std::iter::successors(Some(path.clone()), parent).any(|path| self.replaced.contains(&path))
    }

    /// Returns whether the entry belongs to the previous point, and not to this session.
    fn begin_edit(&mut self, path: &TreePath) -> bool {
        let is_old = !self.is_replaced(path);
        if is_old {
            self.edited.entry(path.clone()).or_default();
        }
        is_old
    }

    fn open_file(&mut self, path: &TreePath) -> Result<OpenFile> {
        let file = self.root.locate(path).and_then(|place| place.open_file(OFlags::RDONLY));
        let file = file.context("open", path)?;
        let size = file.metadata().context("inspect", path)?.len();
        Ok(OpenFile { path: path.clone(), file, size })
    }

    fn differing_pages(&self, offset: u64, new: &[u8]) -> Result<Vec<Range<u64>>> {
        let Some(OpenFile { path, file, size }) = &self.open else { return Ok(Vec::new()) };
        let mut old = vec![0; size.saturating_sub(offset).min(new.len() as u64) as usize];
        file.read_exact_at(&mut old, offset).context("read", path)?;

        let pages = old.chunks(PAGE_BYTES).zip(new.chunks(PAGE_BYTES)).enumerate();
        let differing = pages.filter(|(_, (old, new))| !new.starts_with(old)).map(|(number, (old, _))| {
            let start = offset + (number * PAGE_BYTES) as u64;
            start..start + old.len() as u64
        });
        Ok(differing.collect())
    }

    /// Notes that a range of the open file loses its contents. Returns the number of bytes that it had there.
    fn lose(&mut self, range: Range<u64>) -> u64 {
        let Some(open) = &self.open else { return 0 };
        let lost = range.start..range.end.min(open.size);
        let Some(ranges) = self.edited.get_mut(&open.path).filter(|_| !lost.is_empty()) else { return 0 };

        match ranges.last_mut() {
            Some(last) if last.end == lost.start => last.end = lost.end,
            _ => ranges.push(lost.clone()),
        }
        lost.end - lost.start
    }
}

fn coalesce(ranges: &mut Vec<Range<u64>>) {
    ranges.sort_by_key(|range| range.start);
    ranges.dedup_by(|next, previous| {
        let touches = next.start <= previous.end;
        if touches {
            previous.end = previous.end.max(next.end);
        }
        touches
    });
}
