//! The first half of a pass: walks a tree beside its index, notes the stamps, and lists what may have changed.
//!
//! A survey reads no contents. So it tells in advance what the pass will cost.

use std::fs::File;
use std::path::Path;

use rustix::fs::Statx;
use serde::{Deserialize, Serialize};

use super::index::{Index, Record, Records};
use super::stamp::{Origin, Recheck, Stamp, Trust};
use crate::disk::ENTRY_BYTES;
use crate::entry::Entry;
use crate::error::Result;
use crate::frame::Frames;
use crate::path::TreePath;
use crate::progress::Meter;
use crate::tree::links::Links;
use crate::tree::walk::{Usage, Walk};

/// A smaller file is read faster than it is cloned.
pub const MIN_CLONE_BYTES: u64 = 128 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Others may write to the tree.
    Live,
    /// The tree stands still, and its users wait. There is no time to sync, so no new stamp is kept.
    Last,
}

#[derive(Serialize, Deserialize)]
pub enum Finding {
    /// The entry is gone, with everything below it.
    Gone(TreePath),
    /// The copy lacks the entry, or has another kind in its place.
    New(Entry, Stamp),
    /// The entry's attributes or contents may differ.
    Suspect(Entry, Stamp),
}

impl Finding {
    pub fn path(&self) -> &TreePath {
        match self {
            Self::Gone(path) => path,
            Self::New(entry, _) | Self::Suspect(entry, _) => &entry.path,
        }
    }
}

#[derive(Clone, Copy, Default)]
pub struct Totals {
    pub tree: Usage,
    pub findings: u64,
    /// The files to read.
    pub unread: Usage,
    /// The number of unread files that need a sync, because their stamps will be kept.
    pub syncs: usize,
    /// An estimate of the space by which the copy grows.
    pub growth: u64,
    /// The part of `growth` that reflinks would save.
    pub shareable_growth: u64,
    /// The part of the index's hashes that is still in use.
    pub hash_bytes: u64,
}

pub struct Survey {
    pub phase: Phase,
    pub origin: Origin,
    pub trust: Trust,
    pub recheck: Recheck,
    pub totals: Totals,
    findings: Frames<File>,
}

impl Survey {
    pub fn take(tree: &Path, index: &Index, phase: Phase, meter: &mut Meter<'_>) -> Result<Self> {
        let origin = Origin::observe(tree)?;
        let trust = match phase {
            Phase::Live => Trust::observe(tree, &index.folder)?,
            Phase::Last => Trust::Nothing,
        };
        // Later passes must be short, because they decide how much is left for the last one.
        let recheck = match meter.progress.pass {
            1 => index.header.recheck.advance(trust),
            _ => index.header.recheck.postpone(),
        };

        let findings = Frames::temporary(&index.folder)?;
        let mut surveyor = Surveyor {
            walk: Walk::new(tree)?,
            records: index.records()?,
            links: Links::new(&index.folder)?,
            has_same_origin: index.header.origin.as_ref() == Some(&origin),
            survey: Self { phase, origin, trust, recheck, totals: Totals::default(), findings },
        };

        while let Some((path, stat)) = surveyor.walk.next()? {
            surveyor.note_gone(|indexed| *indexed < path)?;
            surveyor.visit(path, &stat)?;
            meter.progress.entries += 1;
            meter.tick()?;
        }
        surveyor.note_gone(|_| true)?;

        meter.progress.total_bytes += surveyor.survey.totals.unread.bytes;
        Ok(surveyor.survey)
    }

    /// Returns the findings in the order of their paths.
    pub fn findings(&mut self) -> Result<impl Iterator<Item = Result<Finding>>> {
        self.findings.rewind()?;
        Ok((0..self.totals.findings).map(|_| self.findings.read()))
    }

    fn add(&mut self, finding: &Finding) -> Result<()> {
        self.totals.findings += 1;
        self.findings.write(finding, &[]).map(drop)
    }

    fn count_contents(&mut self, entry: &Entry, stamp: &Stamp, old: Option<&Record>) {
        let totals = &mut self.totals;
        let growth = entry.allocated.saturating_sub(old.map_or(0, |old| old.entry.allocated));
        totals.growth += growth;
        if entry.allocated >= MIN_CLONE_BYTES {
            totals.shareable_growth += growth;
        }

        if entry.size > 0 {
            totals.unread.entries += 1;
            totals.unread.bytes += entry.allocated;
            totals.syncs += usize::from(self.trust.covers(stamp));
        }
    }
}

/// The pass's effect on an inode of the copy. Once it is replaced, its other names must be linked again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Kept,
    Replaced,
}

struct Surveyor {
    walk: Walk,
    records: Records,
    links: Links<Fate>,
    has_same_origin: bool,
    survey: Survey,
}

impl Surveyor {
    fn note_gone(&mut self, is_gone: impl Fn(&TreePath) -> bool) -> Result<()> {
        while let Some(record) = self.records.next_if(&is_gone)? {
            self.note_removal(record.entry.path)?;
        }
        Ok(())
    }

    fn note_removal(&mut self, path: TreePath) -> Result<()> {
        self.records.skip_below(&path)?;
        self.survey.add(&Finding::Gone(path))
    }

    fn note_new(&mut self, entry: Entry, stamp: Stamp) -> Result<()> {
        self.records.skip_below(&entry.path)?;
        self.survey.totals.growth += ENTRY_BYTES;
        self.survey.add(&Finding::New(entry, stamp))
    }

    fn visit(&mut self, path: TreePath, stat: &Statx) -> Result<()> {
        let stamp = Stamp::from(stat);
        let old = self.records.next_if(|indexed| *indexed == path)?;
        self.survey.totals.tree.count(stat);
        self.survey.totals.hash_bytes += old.as_ref().map_or(0, |old| old.hashes.end - old.hashes.start);

        if let Some((first, fate)) = self.links.first_name(stat)? {
            let link = Entry::hard_link(path, first);
            let is_linked = fate == Fate::Kept && old.is_some_and(|old| old.entry.kind == link.kind);
            return if is_linked { Ok(()) } else { self.note_new(link, stamp) };
        }
        let is_known = self.has_same_origin && old.as_ref().is_some_and(|old| old.stamp == Some(stamp));
        if is_known && !self.survey.recheck.includes(&stamp) {
            return self.links.remember(&path, stat, Fate::Kept);
        }

        let Some(entry) = self.walk.describe(&path, stat)? else { return self.note_removal(path) };
        self.survey.count_contents(&entry, &stamp, old.as_ref());
        if old.is_some_and(|old| old.entry.kind == entry.kind) {
            self.links.remember(&path, stat, Fate::Kept)?;
            self.survey.add(&Finding::Suspect(entry, stamp))
        } else {
            self.links.remember(&path, stat, Fate::Replaced)?;
            self.note_new(entry, stamp)
        }
    }
}
