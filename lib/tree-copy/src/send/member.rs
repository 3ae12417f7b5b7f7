//! One tree of a session, with the folder that holds its indexes.

use std::fs::File;
use std::path::{Path, PathBuf};

use super::clones::{self, Clones};
use super::compare::{Input, Outcome, compare};
use super::contents::Contents;
use super::forecast::Forecast;
use super::hashes::RECORD_BYTES;
use super::index::{Draft, Header, Index, Record};
use super::stamp::Recheck;
use super::survey::{Phase, Survey};
use crate::disk::{self, Budget, Lock};
use crate::error::{Context, Error, Result};
use crate::frame::Frames;
use crate::progress::Meter;
use crate::protocol::{Destination, Revision, Scanned};
use crate::spool::{self, Spool};
use crate::tree::blocks::{BLOCK_BYTES, Key};

/// An index may take this much of the disk's reserve, so that data can be moved off a disk that is nearly full.
const UNCHECKED_INDEX_BYTES: u64 = 64 << 20;

#[derive(Clone, Debug)]
pub struct Source {
    /// A folder, or a single file. The copy of a file is a folder with one entry of the same name.
    pub tree: PathBuf,
    /// A folder for this tree and one side copy. It is only a cache, and may be removed between sessions.
    /// Reflinks need it on the tree's file system.
    pub work: PathBuf,
}

/// A pass that is ready to be sent.
pub enum Prepared {
    Unchanged,
    /// The files have yet to be read from the tree.
    Surveyed(Survey),
    Cloned(Survey, Clones),
    Spooled(Frames<File>, Box<Outcome>),
}

impl From<Survey> for Prepared {
    fn from(survey: Survey) -> Self {
        if survey.totals.findings == 0 { Self::Unchanged } else { Self::Surveyed(survey) }
    }
}

pub struct Member {
    number: usize,
    source: Source,
    index: Index,
    /// The index to which a journalled copy returns unless the session commits.
    base: Index,
    pub forecast: Forecast,
    shares_blocks: bool,
    _lock: Lock,
}

impl Member {
    pub fn open(
        number: usize,
        source: Source,
        revision: Option<Revision>,
        destination: &mut dyn Destination,
        meter: &mut Meter<'_>,
    ) -> Result<Self> {
        let lock = Lock::acquire(&source.work)?;
        let cached = revision.and_then(|revision| Index::find(&source.work, revision));
        remove_all_but(&source.work, cached.iter())?;
        let index = cached.map_or_else(|| fetch_index(number, &source.work, destination, meter), Ok)?;

        let forecast = Forecast::new(clones::are_possible(&source.tree, &source.work));
        Ok(Self { number, source, base: index.clone(), index, forecast, shares_blocks: false, _lock: lock })
    }

    /// Lets a local copy share the tree's blocks, if the file system allows it.
    pub fn share_with(&mut self, copy: &Path) {
        self.shares_blocks = self.forecast.reflinks && clones::are_possible(&self.source.tree, copy);
    }

    pub fn survey(&self, phase: Phase, meter: &mut Meter<'_>) -> Result<Survey> {
        Survey::take(&self.source.tree, &self.index, phase, meter)
    }

    pub fn growth(&self, survey: &Survey) -> u64 {
        let shared = if self.shares_blocks { survey.totals.shareable_growth } else { 0 };
        survey.totals.growth - shared
    }

    /// Saves all that the pass needs of the tree on the local disk.
    pub fn capture(&self, survey: Survey, meter: &mut Meter<'_>) -> Result<Prepared> {
        let Source { tree, work } = &self.source;
        let Prepared::Surveyed(mut survey) = survey.into() else { return Ok(Prepared::Unchanged) };

        if self.forecast.favours_clones(&survey.totals)
            && let Some(clones) = Clones::take(tree, work, &mut survey, meter)?
        {
            return Ok(Prepared::Cloned(survey, clones));
        }

        disk::require(work, survey.totals.growth)?;
        let mut spool = Spool::new(Frames::temporary(work)?, work);
        let input = Input::Tree(Contents::new(tree, &survey)?);
        let outcome = compare(survey, input, &self.index, &mut spool, meter)?;
        Ok(Prepared::Spooled(spool.finish()?, outcome.into()))
    }

    /// Returns the number of entries that have changed.
    pub fn send(
        &mut self,
        pass: Prepared,
        destination: &mut dyn Destination,
        meter: &mut Meter<'_>,
    ) -> Result<u64> {
        destination.begin(self.number)?;
        let outcome = match pass {
            Prepared::Unchanged => return Ok(0),
            Prepared::Surveyed(survey) => {
                let contents = Contents::new(&self.source.tree, &survey)?;
                let input =
                    if self.shares_blocks { Input::SharedTree(contents) } else { Input::Tree(contents) };
                compare(survey, input, &self.index, destination, meter)?
            }
            Prepared::Cloned(survey, clones) => {
                compare(survey, Input::Clones(clones), &self.index, destination, meter)?
            }
            Prepared::Spooled(spool, outcome) => {
                spool::replay(spool, |change, data| {
                    meter.progress.sent_bytes += data.bytes.len() as u64;
                    meter.tick()?;
                    destination.apply(change, data)
                })?;
                *outcome
            }
        };
        self.forecast.learn(outcome.sample);

        if outcome.changed_entries == 0 {
            self.index = outcome.draft.publish(self.index.revision)?;
        } else {
            // The index comes first, so that it exists even if the answer is lost.
            self.index = outcome.draft.publish(Revision::random())?;
            destination.end(self.index.revision)?;
        }
        if self.base.revision == self.index.revision {
            self.base = self.index.clone();
        }
        remove_all_but(&self.source.work, [&self.base, &self.index])?;
        Ok(outcome.changed_entries)
    }

    /// Frees the space of the session's first index. If that fails, the next session does it.
    pub fn forget_base(self) {
        let _ = remove_all_but(&self.source.work, [&self.index]);
    }
}

fn fetch_index(
    number: usize,
    work: &Path,
    destination: &mut dyn Destination,
    meter: &mut Meter<'_>,
) -> Result<Index> {
    let key = Key::random();
    let header =
        Header { key: key.clone(), origin: None, recheck: Recheck::default(), hash_file: rand::random() };
    let mut draft = Draft::create(work, header)?;
    let mut budget = Budget::new(work, UNCHECKED_INDEX_BYTES);
    let mut previous = None;

    let revision = destination.scan(number, &key, &mut |part| {
        match part {
            Scanned::Blocks(blocks) => {
                budget.spend(blocks.len() as u64 * RECORD_BYTES)?;
                blocks.iter().try_for_each(|block| draft.hashes.push(block))?;
                meter.progress.read_bytes += blocks.len() as u64 * BLOCK_BYTES;
                meter.progress.total_bytes = meter.progress.read_bytes;
            }
            Scanned::Entry(entry) => {
                if previous.replace(entry.path.clone()).is_some_and(|previous| previous >= entry.path) {
                    return Err(Error::Protocol("the copy's entries are out of order"));
                }
                let hashes = draft.hashes.cut();
                budget.spend(draft.push(&Record { entry, stamp: None, hashes })?)?;
                meter.progress.entries += 1;
            }
        }
        meter.tick()
    })?;
    draft.publish(revision)
}

/// Removes other indexes, and what a killed session has left.
fn remove_all_but<'a>(work: &Path, indexes: impl IntoIterator<Item = &'a Index>) -> Result<()> {
    let kept: Vec<_> = indexes.into_iter().flat_map(Index::files).collect();
    for path in disk::list(work)? {
        let extension = path.extension().and_then(|extension| extension.to_str());
        if matches!(extension, Some("index" | "hashes" | "clones")) && !kept.contains(&path) {
            disk::remove(&path).context("remove", &path)?;
        }
    }
    Ok(())
}
