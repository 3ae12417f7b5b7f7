//! Applies a retention to the history of a group of side copies.

use std::collections::BTreeSet;
use std::time::SystemTime;

use crate::disk;
use crate::error::Result;
use crate::history::retention::{self, Retention, Summary};
use crate::history::timeline::{self, Cut, Timeline};
use crate::progress::Observer;
use crate::receive::SideCopy;
use crate::rewind;

/// The state of a group's history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Thinned {
    pub bytes: u64,
    pub limit_bytes: u64,
    pub oldest: Option<SystemTime>,
    /// The limit has cost a point whose time is not up yet, and would do so again.
    pub is_cut_short: bool,
    /// The room that the disk lacks for [`rewind`](crate::rewind()).
    pub missing_bytes: u64,
}

struct Group<'a> {
    members: Vec<(&'a SideCopy, Timeline)>,
    observer: &'a dyn Observer,
}

pub fn thin(copies: &[SideCopy], retention: &Retention, observer: &dyn Observer) -> Result<Thinned> {
    let mut group = Group::open(copies, observer)?;
    let Some(&(first, _)) = group.members.first() else { return Ok(Thinned::default()) };

    group.drop_points(&retention::expired(&group.points(), retention), None)?;
    // Merging needs room, which the limit may be about to make.
    let merged = group.drop_points(&retention::crowded(&group.points(), retention), None);

    let room = group.bytes() + disk::available(first.folder())?;
    let limit_bytes = retention.limit_bytes.unwrap_or(room / 4);
    while let Some((numbers, cut)) = retention::over_limit(&group.points(), limit_bytes) {
        group.drop_points(&numbers, Some(cut))?;
    }
    merged?;

    let is_felt =
        |cut: &Cut| cut.needed_bytes > limit_bytes && retention.age(cut.replaced_at) < retention.keep;
    let sizes = group.members.iter().filter_map(|(_, timeline)| timeline.points.last()?.size_bytes);
    Ok(Thinned {
        bytes: group.bytes(),
        limit_bytes,
        oldest: group.points().first().map(|point| point.taken_at),
        is_cut_short: group.members.iter().filter_map(|(_, timeline)| timeline.cut.as_ref()).any(is_felt),
        missing_bytes: rewind::missing_bytes(first, sizes.sum())?,
    })
}

impl<'a> Group<'a> {
    /// Also deletes what a crash has left.
    fn open(copies: &'a [SideCopy], observer: &'a dyn Observer) -> Result<Self> {
        let mut members = Vec::new();
        for copy in copies {
            match copy.measured_timeline(observer)? {
                Some(timeline) => {
                    copy.history().sweep(&timeline)?;
                    members.push((copy, timeline));
                }
                None => copy.history().discard()?,
            }
        }
        Ok(Self { members, observer })
    }

    fn points(&self) -> Vec<Summary> {
        let timelines = Vec::from_iter(self.members.iter().map(|(_, timeline)| Some(timeline)));
        timeline::of_group(&timelines).iter().map(Summary::from).collect()
    }

    fn bytes(&self) -> u64 {
        self.members.iter().flat_map(|(_, timeline)| timeline.steps()).map(|step| step.bytes).sum()
    }

    fn drop_points(&mut self, numbers: &BTreeSet<u64>, cut: Option<Cut>) -> Result<()> {
        if numbers.is_empty() {
            return Ok(());
        }

        for (copy, timeline) in &mut self.members {
            let history = copy.history();
            let mut thinned = timeline.clone();
            thinned.cut = cut.or(timeline.cut);
            if let Err(error) = history.drop_points(&mut thinned, numbers, self.observer) {
                return history.sweep(timeline).and(Err(error));
            }

            history.save(&thinned)?;
            history.sweep(&thinned)?;
            *timeline = thinned;
        }
        Ok(())
    }
}
