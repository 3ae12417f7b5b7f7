//! Lists the points in the history of a group, and rebuilds one of them in other side copies.
//!
//! Invariant: the copy with the history is only read.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::disk;
use crate::error::{Error, Result};
use crate::history::restore::Restorer;
use crate::history::snapshot::Snapshot;
use crate::history::step::Visitor;
use crate::history::timeline::{self, GroupPoint, Timeline};
use crate::history::{History, merge};
use crate::path::TreePath;
use crate::progress::{Meter, Observer};
use crate::protocol::{Generation, Revision};
use crate::receive::{Applier, SideCopy};
use crate::send::clones;

/// A state to which a group can return.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Point {
    pub number: u64,
    /// The first instant at which the group was seen in this state.
    pub taken_at: SystemTime,
    /// In the order of the copies. `None` for a tree that was not in the group then.
    pub trees: Vec<Option<TreeAtPoint>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeAtPoint {
    /// `None` for a moment after the commit.
    pub size_bytes: Option<u64>,
    /// The contents that were sent since the previous point.
    pub written_bytes: u64,
}

/// Lists the points of the side copies in these folders, the oldest first. The copies may be in use.
pub fn points(folders: &[PathBuf]) -> Result<Vec<Point>> {
    let timelines = folders.iter().map(|folder| History::of(folder).peek()).collect::<Result<Vec<_>>>()?;
    let points = timeline::of_group(&Vec::from_iter(timelines.iter().map(Option::as_ref)));
    Ok(points.iter().filter(|point| point.is_whole).map(Point::from).collect())
}

/// Fills the empty copy `to` with the tree of `from` at a point, and seals it as `generation`.
///
/// Without a point, it gets the latest state and the whole history. That needs both copies on one file system.
pub fn rewind(
    from: &SideCopy,
    point: Option<u64>,
    to: &mut SideCopy,
    generation: &Generation,
    observer: &dyn Observer,
) -> Result<()> {
    let timeline = rebuild(from, point, to, observer)?;

    let revision = Revision::random();
    if let Some(mut timeline) = timeline.filter(|_| point.is_none()) {
        timeline.revision = revision;
        from.history().share_with(&to.history(), &timeline)?;
    }
    to.seal_as(revision, generation)
}

/// Like [`rewind`], but `to` never gets the history, and so may be on another file system.
pub fn extract(
    from: &SideCopy,
    point: Option<u64>,
    to: &mut SideCopy,
    generation: &Generation,
    observer: &dyn Observer,
) -> Result<()> {
    rebuild(from, point, to, observer)?;
    to.seal(generation)
}

/// Returns the timeline of `from`.
fn rebuild(
    from: &SideCopy,
    point: Option<u64>,
    to: &mut SideCopy,
    observer: &dyn Observer,
) -> Result<Option<Timeline>> {
    let timeline = from.timeline()?;
    let steps = match (point, &timeline) {
        (None, _) => Vec::new(),
        (Some(number), Some(timeline)) if timeline.points.iter().any(|point| point.number == number) => {
            timeline.steps_to(number)
        }
        (Some(_), _) => return Err(Error::NoSuchPoint),
    };

    let mut meter = Meter::new(observer);
    let latest_bytes = timeline.as_ref().and_then(|timeline| timeline.points.last()?.size_bytes);
    meter.progress.total_bytes = latest_bytes.unwrap_or(0) + steps.iter().map(|step| step.bytes).sum::<u64>();

    to.unseal()?;
    restore(to, &mut meter, |restorer| {
        let mut snapshot = Snapshot::new(&from.data(), to.folder())?;
        snapshot.whole(&TreePath::ROOT, restorer, |_, _| true).map(drop)
    })?;
    for batch in steps.rchunks(merge::MAX_STEPS) {
        let folders = Vec::from_iter(batch.iter().map(|step| from.history().folder_of(step)));
        restore(to, &mut meter, |restorer| merge::visit(&folders, restorer))?;
    }
    Ok(timeline)
}

/// Returns whether a duplicate of the side copy in this folder would share its blocks.
pub fn can_clone(folder: &Path) -> bool {
    clones::are_possible(folder, folder)
}

/// The room that the copy's disk lacks for a second tree of this size.
pub(crate) fn missing_bytes(copy: &SideCopy, size_bytes: u64) -> Result<u64> {
    let missing = size_bytes.saturating_sub(disk::available(copy.folder())?);
    Ok(if missing > 0 && clones::are_possible(&copy.data(), copy.folder()) { 0 } else { missing })
}

fn restore(
    copy: &SideCopy,
    meter: &mut Meter<'_>,
    visit: impl FnOnce(&mut dyn Visitor) -> Result<()>,
) -> Result<()> {
    let mut applier = Applier::new(&copy.data())?;
    let mut restorer = Restorer::new(&mut applier, copy.folder(), meter);
    visit(&mut restorer)?;
    restorer.finish()?;
    applier.sync()
}

impl From<&GroupPoint<'_>> for Point {
    fn from(point: &GroupPoint<'_>) -> Self {
        let describe = |tree: &timeline::Point| TreeAtPoint {
            size_bytes: tree.size_bytes,
            written_bytes: tree.written_bytes,
        };
        let trees = point.trees.iter().map(|tree| tree.map(describe)).collect();
        Self { number: point.number, taken_at: point.taken_at, trees }
    }
}
