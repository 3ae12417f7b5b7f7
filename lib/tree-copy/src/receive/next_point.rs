//! Adds the point of a commit to the histories of a group. It goes into the journals, and so commits with them.

use std::time::{Instant, SystemTime};

use super::side_copy::SideCopy;
use crate::error::Result;
use crate::history::recorder::{Recorded, Recorder};
use crate::history::timeline::{Point, Timeline};
use crate::protocol::{Generation, Revision};

/// The time of a session by the caller's clock, since the clocks of the nodes may be wrong.
#[derive(Clone, Copy)]
pub struct SessionTime {
    pub begun_at: SystemTime,
    pub begun: Instant,
}

/// The part of one side copy in a commit.
pub struct Part<'a> {
    pub copy: &'a SideCopy,
    /// The revision that it is about to have.
    pub revision: Revision,
    /// `None` if it has had no generation, or does not change.
    pub recorder: Option<Recorder>,
}

pub fn prepare(parts: Vec<Part<'_>>, generation: &Generation, time: SessionTime) -> Result<()> {
    let timelines = parts.iter().map(|part| timeline(part.copy, time)).collect::<Result<Vec<_>>>()?;
    let has_changed = parts.iter().any(|part| part.recorder.is_some() || part.copy.generation().is_none());
    if !has_changed {
        return Ok(());
    }

    let previous = timelines.iter().flatten().map(Timeline::last_number).max().unwrap_or(0);
    let point = Point::after(previous, time.date(generation));

    for (Part { copy, revision, recorder }, timeline) in parts.into_iter().zip(timelines) {
        let prepared = copy.journal.history();
        let Some(mut timeline) = timeline else {
            prepared.save(&Timeline::new(revision, point.clone()))?;
            continue;
        };

        let recorded = recorder.map(|recorder| recorder.finish(&prepared, &copy.folder));
        timeline.push(point.clone(), previous, &recorded.unwrap_or(Ok(Recorded::NOTHING))?);
        timeline.revision = revision;
        prepared.save(&timeline)?;
    }
    Ok(())
}

/// A copy that has a generation but no history begins one with that generation.
fn timeline(copy: &SideCopy, time: SessionTime) -> Result<Option<Timeline>> {
    let Some((revision, generation)) = copy.revision().zip(copy.generation()) else { return Ok(None) };
    if copy.timeline()?.is_none() {
        if copy.has_unreadable_history()? {
            tracing::warn!(copy = %copy.folder.display(), "beginning a new history, since the timeline is damaged");
        }
        let first = Point::after(0, generation.taken_at.min(time.begun_at));
        copy.history().save(&Timeline::new(revision, first))?;
    }
    copy.measured_timeline(&())
}

impl SessionTime {
    /// If the sender's date cannot be true, the end of the session keeps the point from seeming older than it is.
    fn date(self, generation: &Generation) -> SystemTime {
        let now = self.begun_at + self.begun.elapsed();
        if (self.begun_at..=now).contains(&generation.taken_at) { generation.taken_at } else { now }
    }
}
