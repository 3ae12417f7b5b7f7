//! The second half of a pass: turns the findings of a survey into changes, and into the next index.

use std::fs::File;
use std::ops::Range;

use super::clones::{self, Clones};
use super::contents::Contents;
use super::forecast::Sample;
use super::hashes::HashReader;
use super::index::{Draft, Header, Index, Record, Records};
use super::stamp::{Stamp, Trust};
use super::survey::{Finding, MIN_CLONE_BYTES, Phase, Survey};
use crate::emit::Emitter;
use crate::entry::{Entry, Kind};
use crate::error::Result;
use crate::path::TreePath;
use crate::progress::Meter;
use crate::protocol::{Data, Sink};
use crate::tree::blocks::{BLOCK_BYTES, Chunk, Reader};

/// The source from which a pass reads the contents of files.
pub enum Input {
    Tree(Contents),
    /// Large files are read through a temporary clone, whose blocks a local copy then shares.
    SharedTree(Contents),
    Clones(Clones),
}

pub struct Outcome {
    pub draft: Draft,
    pub changed_entries: u64,
    pub sample: Sample,
}

pub fn compare(
    mut survey: Survey,
    mut input: Input,
    index: &Index,
    sink: &mut dyn Sink,
    meter: &mut Meter<'_>,
) -> Result<Outcome> {
    let compacts = survey.phase == Phase::Live && index.hash_bytes()? > 2 * survey.totals.hash_bytes;
    let header = Header {
        key: index.header.key.clone(),
        origin: Some(survey.origin.clone()),
        recheck: survey.recheck,
        hash_file: if compacts { rand::random() } else { index.header.hash_file },
    };
    let mut comparison = Comparison {
        index,
        records: index.records()?,
        old_hashes: index.hashes()?,
        draft: Draft::create(&index.folder, header)?,
        compacts,
        trust: survey.trust,
        emitter: Emitter::new(sink),
        sample: Sample::default(),
        meter,
    };

    for (number, finding) in survey.findings()?.enumerate() {
        let finding = finding?;
        comparison.keep(|path| path < finding.path())?;
        if let Some((entry, stamp)) = comparison.compare_entry(finding)? {
            let stamp = comparison.compare_contents(&mut input, number, &entry, stamp)?;
            comparison.record(entry, stamp)?;
        }
    }
    comparison.keep(|_| true)?;

    let Comparison { draft, emitter, sample, .. } = comparison;
    Ok(Outcome { draft, changed_entries: emitter.finish()?, sample })
}

struct Comparison<'a, 'm> {
    index: &'a Index,
    records: Records,
    old_hashes: HashReader,
    draft: Draft,
    /// The draft has a new hash file, because most of the old one is no longer in use.
    compacts: bool,
    trust: Trust,
    emitter: Emitter<'a>,
    sample: Sample,
    meter: &'a mut Meter<'m>,
}

impl Comparison<'_, '_> {
    /// Carries the next records over into the draft.
    fn keep(&mut self, is_unchanged: impl Fn(&TreePath) -> bool) -> Result<()> {
        while let Some(mut record) = self.records.next_if(&is_unchanged)? {
            if record.entry.kind == Kind::Folder {
                self.emitter.enter(&record.entry)?;
            }
            if self.compacts {
                self.old_hashes.select(record.hashes)?;
                while let Some(block) = self.old_hashes.next_before(u64::MAX)? {
                    self.draft.hashes.push(&block)?;
                }
                record.hashes = self.draft.hashes.cut();
            }
            self.draft.push(&record)?;
            self.meter.tick()?;
        }
        Ok(())
    }

    /// Deals with everything but the blocks, and returns the entry unless it is gone.
    fn compare_entry(&mut self, finding: Finding) -> Result<Option<(Entry, Stamp)>> {
        self.meter.tick()?;
        let old = self.records.next_if(|path| path == finding.path())?;

        match (finding, old) {
            (Finding::Gone(path), _) => {
                self.records.skip_below(&path)?;
                self.emitter.remove(&path)?;
                Ok(None)
            }
            (Finding::Suspect(entry, stamp), Some(old)) => {
                self.old_hashes.select(old.hashes)?;
                self.emitter.enter(&entry)?;
                if !entry.attributes.matches(&old.entry.attributes) {
                    self.emitter.touch();
                }
                if entry.size != old.entry.size {
                    self.emitter.resize(entry.size)?;
                }
                Ok(Some((entry, stamp)))
            }
            (Finding::New(entry, stamp) | Finding::Suspect(entry, stamp), _) => {
                self.records.skip_below(&entry.path)?;
                self.old_hashes.select(0..0)?;
                self.emitter.create(&entry)?;
                if entry.size > 0 {
                    self.emitter.resize(entry.size)?;
                }
                Ok(Some((entry, stamp)))
            }
        }
    }

    /// Returns the stamp if it vouches for the contents. A file that has vanished is one hole until the next pass.
    fn compare_contents(
        &mut self,
        input: &mut Input,
        number: usize,
        entry: &Entry,
        stamp: Stamp,
    ) -> Result<Option<Stamp>> {
        if entry.size == 0 {
            return Ok(Some(stamp));
        }
        let shares = matches!(input, Input::SharedTree(_)) && entry.allocated >= MIN_CLONE_BYTES;

        let confirmed = match input {
            Input::Clones(clones) => {
                let clone = clones.open(number)?;
                self.compare_blocks(entry, &clone, Some(&clone))?;
                None
            }
            Input::Tree(contents) | Input::SharedTree(contents) => {
                let file = contents.open(&entry.path, &stamp, self.meter)?;
                if let Some(file) = &file {
                    let clone = shares.then(|| clones::temporary(file, &self.index.folder)).flatten();
                    self.compare_blocks(entry, clone.as_ref().unwrap_or(file), clone.as_ref())?;
                }
                contents.confirm(&entry.path, file.as_ref(), stamp)?
            }
        };
        self.punch_before(entry.size)?;
        Ok(confirmed)
    }

    fn compare_blocks(&mut self, entry: &Entry, file: &File, clone: Option<&File>) -> Result<()> {
        let read_at_end = self.meter.progress.read_bytes + entry.allocated;

        let took = Reader::new(file, entry, &self.index.header.key).for_each(|chunk| {
            for range in self.changed_ranges(chunk)? {
                self.emitter.write(range.start, Data { bytes: chunk.bytes(&range), clone })?;
                self.meter.progress.sent_bytes += range.end - range.start;
            }
            // A chunk may include holes, which the total does not.
            let read = self.meter.progress.read_bytes + (chunk.range.end - chunk.range.start);
            self.meter.progress.read_bytes = read.min(read_at_end);
            self.meter.tick()
        })?;

        self.meter.progress.read_bytes = read_at_end;
        self.sample.bytes += entry.allocated;
        self.sample.took += took;
        Ok(())
    }

    fn changed_ranges(&mut self, chunk: &Chunk) -> Result<Vec<Range<u64>>> {
        let mut ranges: Vec<Range<u64>> = Vec::new();
        for block in &chunk.blocks {
            self.draft.hashes.push(block)?;
            self.punch_before(block.offset)?;

            let end = chunk.range.end.min(block.offset + BLOCK_BYTES);
            if self.old_hashes.next_before(end)? != Some(*block) {
                match ranges.last_mut() {
                    Some(last) if last.end == block.offset => last.end = end,
                    _ => ranges.push(block.offset..end),
                }
            }
        }
        Ok(ranges)
    }

    /// Clears the copy's blocks before `end` that the source has had no data for.
    fn punch_before(&mut self, end: u64) -> Result<()> {
        let Some(first) = self.old_hashes.next_before(end)? else { return Ok(()) };
        while self.old_hashes.next_before(end)?.is_some() {}
        self.emitter.punch_hole(first.offset..end)
    }

    fn record(&mut self, entry: Entry, stamp: Option<Stamp>) -> Result<()> {
        // A hard link can become the first name of its file, by the rename of a folder, and keep its stamp.
        let stamp =
            stamp.filter(|stamp| self.trust.covers(stamp) && !matches!(entry.kind, Kind::HardLink(_)));
        let hashes = self.draft.hashes.cut();
        self.draft.push(&Record { entry, stamp, hashes }).map(drop)
    }
}
