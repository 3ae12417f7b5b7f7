//! The earlier states of a side copy. See `docs/internals/standbys.md#history`.
//!
//! Each state is a *point*, and the newest one is the tree itself. A *step* holds what it takes to get from a point
//! back to the one before it.
//!
//! | Module | Job |
//! |---|---|
//! | `timeline` | lists the points of one tree, and of a group |
//! | `step` | the format of a step |
//! | `recorder` | notes what a session is about to replace; `snapshot` reads that from the tree |
//! | `merge` | combines consecutive steps; `restore` applies them |
//! | `retention` | chooses the points that go |
//!
//! Invariant: a step never changes once a timeline names it.

pub mod merge;
pub mod recorder;
pub mod restore;
pub mod retention;
pub mod snapshot;
pub mod step;
pub mod timeline;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use self::step::{SizeCounter, Step, Writer};
use self::timeline::{Point, Timeline};
use crate::disk;
use crate::error::{Context, Result};
use crate::frame;
use crate::progress::Observer;
use crate::protocol::Revision;

const TIMELINE: &str = "timeline";

/// A folder with a timeline, and with a folder for each step.
#[derive(Debug)]
pub struct History {
    folder: PathBuf,
}

/// The size of the steps that a thinning would replace, and of what it would leave in their place.
pub struct Forecast {
    pub bytes_before: u64,
    pub bytes_after: u64,
}

impl History {
    /// `parent` is a side copy, or the journal in which the next part of its history waits.
    pub fn of(parent: &Path) -> Self {
        Self { folder: parent.join("history") }
    }

    /// Reads the timeline even while the copy is in use.
    pub fn peek(&self) -> Result<Option<Timeline>> {
        frame::load(&self.folder.join(TIMELINE))
    }

    /// The timeline may be damaged or outdated.
    pub fn has_timeline(&self) -> Result<bool> {
        self.folder.join(TIMELINE).try_exists().context("inspect", &self.folder)
    }

    /// Returns `None` unless the history leads back from this revision of the tree.
    pub fn load(&self, revision: Revision) -> Result<Option<Timeline>> {
        Ok(self.peek()?.filter(|timeline| timeline.revision == revision))
    }

    pub fn save(&self, timeline: &Timeline) -> Result<()> {
        let draft = self.folder.join("timeline.new");
        disk::ensure_folder(&self.folder)?;
        frame::save(&draft, timeline)?;

        failpoint::reached("tree-copy: timeline");
        fs::rename(&draft, self.folder.join(TIMELINE)).context("rename", &draft)?;
        disk::sync(&self.folder)
    }

    pub fn new_step<'a>(&self, observer: &'a dyn Observer) -> Result<Writer<'a>> {
        Writer::create(&self.folder, observer)
    }

    pub fn folder_of(&self, step: &Step) -> PathBuf {
        step.folder(&self.folder)
    }

    /// Takes over the steps and then the timeline that a journal has prepared. It can be repeated after a crash.
    pub fn adopt(&self, prepared: &Self) -> Result<()> {
        let mut paths = disk::list(&prepared.folder)?;
        paths.sort_by_key(|path| path.ends_with(TIMELINE));

        for path in paths {
            failpoint::reached("tree-copy: adopt");
            disk::ensure_folder(&self.folder)?;
            fs::rename(&path, self.folder.join(path.file_name().unwrap_or_default()))
                .context("rename", &path)?;
            disk::sync(&self.folder)?;
        }
        Ok(())
    }

    /// Gives another side copy on the same file system this history, without taking more space.
    pub fn share_with(&self, other: &Self, timeline: &Timeline) -> Result<()> {
        for step in timeline.steps() {
            let folder = other.folder_of(step);
            disk::ensure_folder(&folder)?;
            for file in disk::list(&self.folder_of(step))? {
                fs::hard_link(&file, folder.join(file.file_name().unwrap_or_default()))
                    .context("link", &file)?;
            }
        }
        other.save(timeline)
    }

    /// Drops the points with these numbers, except for the newest one. The caller saves the timeline.
    pub fn drop_points(
        &self,
        timeline: &mut Timeline,
        numbers: &BTreeSet<u64>,
        observer: &dyn Observer,
    ) -> Result<()> {
        let mut kept: Vec<Point> = Vec::new();
        let mut skipped = Vec::new();

        for mut point in timeline.points.iter().cloned() {
            if numbers.contains(&point.number) && point.step.is_some() {
                skipped.push(point);
                continue;
            }

            // The way back to the previous point must now cross those in between.
            if let Some(previous) = kept.last_mut().filter(|_| !skipped.is_empty()) {
                let steps = previous.step.into_iter().chain(skipped.iter().filter_map(|point| point.step));
                previous.step = Some(self.merge(steps.collect(), observer)?);
                point.written_bytes += skipped.iter().map(|point| point.written_bytes).sum::<u64>();
            }
            skipped.clear();
            kept.push(point);
        }
        timeline.points = kept;
        Ok(())
    }

    /// Measures what [`Self::drop_points`] would do for consecutive points, and writes nothing.
    pub fn forecast(
        &self,
        timeline: &Timeline,
        numbers: &BTreeSet<u64>,
        observer: &dyn Observer,
    ) -> Result<Forecast> {
        let is_dropped = |point: &&Point| numbers.contains(&point.number);
        let previous = timeline.points.iter().take_while(|point| !is_dropped(point)).last();
        let dropped = Vec::from_iter(timeline.points.iter().filter(is_dropped));
        let previous = previous.filter(|_| !dropped.is_empty());

        let steps = previous.into_iter().chain(dropped).filter_map(|point| point.step);
        let steps = Vec::from_iter(steps.filter(|step| !step.is_empty()));
        let mut counter = SizeCounter::new(observer);
        if previous.is_some() {
            for batch in steps.chunks(merge::MAX_STEPS) {
                merge::visit(&Vec::from_iter(batch.iter().map(|step| self.folder_of(step))), &mut counter)?;
            }
        }
        Ok(Forecast { bytes_before: steps.iter().map(|step| step.bytes).sum(), bytes_after: counter.bytes })
    }

    /// The oldest step comes first.
    fn merge(&self, mut steps: Vec<Step>, observer: &dyn Observer) -> Result<Step> {
        steps.retain(|step| !step.is_empty());
        while steps.len() > 1 {
            let batch = steps.drain(..steps.len().min(merge::MAX_STEPS));
            let folders = Vec::from_iter(batch.map(|step| self.folder_of(&step)));

            let mut writer = self.new_step(observer)?;
            merge::visit(&folders, &mut writer)?;
            steps.insert(0, writer.finish()?);
        }
        Ok(steps.pop().unwrap_or(Step::EMPTY))
    }

    /// Deletes all that the saved timeline does not name.
    pub fn sweep(&self, timeline: &Timeline) -> Result<()> {
        let named = BTreeSet::from_iter(timeline.steps().map(|step| self.folder_of(step)));
        for path in disk::list(&self.folder)? {
            if !path.ends_with(TIMELINE) && !named.contains(&path) {
                disk::remove(&path).context("remove", &path)?;
            }
        }
        Ok(())
    }

    pub fn discard(&self) -> Result<()> {
        // No crash may leave a timeline without its steps.
        let timeline = self.folder.join(TIMELINE);
        if disk::unless_missing(fs::remove_file(&timeline)).context("remove", &timeline)?.is_some() {
            tracing::info!(history = %self.folder.display(), "deleting a history that no longer fits its copy");
            disk::sync(&self.folder)?;
        }
        disk::remove(&self.folder).context("remove", &self.folder)
    }
}
