//! Applies a retention to the history of a group of side copies.
//!
//! Invariant: each point that goes is logged, and none goes because of an error.

use std::collections::BTreeSet;
use std::time::SystemTime;

use crate::disk;
use crate::error::{Error, Result};
use crate::history::retention::{self, Retention, Spared, Summary};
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

#[derive(Clone, Copy)]
enum Reason {
    Expired,
    Crowded,
    Limit(Cut),
    DiskFull(Cut),
}

pub fn thin(copies: &[SideCopy], retention: &Retention, observer: &dyn Observer) -> Result<Thinned> {
    let mut group = Group::open(copies, observer)?;
    let Some(&(first, _)) = group.members.first() else { return Ok(Thinned::default()) };

    group.drop_points(&retention::expired(&group.points(), retention), Reason::Expired)?;
    let merged = match group.drop_points(&retention::crowded(&group.points(), retention), Reason::Crowded) {
        // Merging needs room, which the limit may be about to make.
        Err(error) if !error.is_no_space() => return Err(error),
        merged => merged,
    };

    let room = group.bytes() + disk::available(first.folder())?;
    let limit_bytes = retention.limit_bytes.unwrap_or(room / 4);
    group.fit(limit_bytes, Spared::All, Reason::Limit)?;
    // A program that keeps writing and deleting large files would otherwise fill the disk, and so end the refreshes.
    group.fit(limit_bytes.max(room / 4 * 3), Spared::LargestAndLatest, Reason::DiskFull)?;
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
                None if copy.has_unreadable_history()? => {
                    return Err(Error::Damaged { path: copy.folder().to_owned() });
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

    /// Stops above the limit if no points would free enough.
    fn fit(&mut self, limit_bytes: u64, spared: Spared, reason: fn(Cut) -> Reason) -> Result<()> {
        let mut futile = BTreeSet::new();
        loop {
            let mut candidates = retention::over_limit(&self.points(), limit_bytes, spared).into_iter();
            let Some(next) = candidates.find(|it| it.is_due || !futile.contains(&it.numbers)) else {
                return Ok(());
            };

            if next.is_due || self.frees_space(&next.numbers)? {
                self.drop_points(&next.numbers, reason(next.cut))?;
            } else {
                futile.insert(next.numbers);
            }
        }
    }

    fn frees_space(&self, numbers: &BTreeSet<u64>) -> Result<bool> {
        let mut bytes_before = 0;
        let mut bytes_after = 0;
        for (copy, timeline) in &self.members {
            let forecast = copy.history().forecast(timeline, numbers, self.observer)?;
            bytes_before += forecast.bytes_before;
            bytes_after += forecast.bytes_after;
        }
        Ok(retention::is_worthwhile(bytes_before, bytes_after))
    }

    fn drop_points(&mut self, numbers: &BTreeSet<u64>, reason: Reason) -> Result<()> {
        if numbers.is_empty() {
            return Ok(());
        }

        // A point that one tree lacks is lost for the whole group, so all merges come first.
        let prepared = self.members.iter().map(|(copy, timeline)| {
            let mut thinned = timeline.clone();
            thinned.cut = reason.cut().or(timeline.cut);
            copy.history().drop_points(&mut thinned, numbers, self.observer).map(|()| thinned)
        });
        let prepared = match prepared.collect::<Result<Vec<_>>>() {
            Ok(prepared) => prepared,
            Err(error) => {
                self.members.iter().try_for_each(|(copy, timeline)| copy.history().sweep(timeline))?;
                return Err(error);
            }
        };

        self.log(numbers, reason);
        for ((copy, timeline), thinned) in self.members.iter_mut().zip(prepared) {
            copy.history().save(&thinned)?;
            copy.history().sweep(&thinned)?;
            *timeline = thinned;
        }
        Ok(())
    }

    fn log(&self, numbers: &BTreeSet<u64>, reason: Reason) {
        let mut dropped = self.points();
        dropped.retain(|point| numbers.contains(&point.number));
        let Some((oldest, newest)) = dropped.first().zip(dropped.last()) else { return };

        tracing::info!(
            copy = %self.members[0].0.folder().display(),
            points = dropped.len(),
            oldest = %humantime::format_rfc3339_seconds(oldest.taken_at),
            newest = %humantime::format_rfc3339_seconds(newest.taken_at),
            reason = reason.phrase(),
            "deleting points of a standby's history"
        );
    }
}

impl Reason {
    const fn cut(self) -> Option<Cut> {
        match self {
            Self::Expired | Self::Crowded => None,
            Self::Limit(cut) | Self::DiskFull(cut) => Some(cut),
        }
    }

    const fn phrase(self) -> &'static str {
        match self {
            Self::Expired => "their time is up",
            Self::Crowded => "older points thin out",
            Self::Limit(_) => "the history has reached its limit",
            Self::DiskFull(_) => "the history would fill the disk",
        }
    }
}
