//! The points of one tree, and the points on which the trees of a group agree.
//!
//! A commit that changes any tree adds a point with the same number to all of them. Trees are thinned one after the
//! other, so a crash may leave a point in only some. The group does not offer such a point.
//!
//! Timelines outlive upgrades, and their encoding depends on the order of the fields.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::recorder::Recorded;
use super::step::Step;
use crate::protocol::Revision;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Timeline {
    /// The revision of the tree at the last point.
    pub revision: Revision,
    /// The oldest first.
    pub points: Vec<Point>,
    /// The numbers of the points that the group has made without this tree.
    absences: Vec<Range<u64>>,
    pub cut: Option<Cut>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Point {
    /// It grows with each point, even if the clock is set back.
    pub number: u64,
    /// The first instant at which the tree was seen in this state.
    pub taken_at: SystemTime,
    /// The contents of the tree. `None` until the last point has been measured.
    pub size_bytes: Option<u64>,
    /// The contents that were sent since the previous point.
    pub written_bytes: u64,
    /// The contents that the very next commit has removed, if they are a large part of the tree.
    pub deleted_bytes: u64,
    /// The way back from the next point. `None` for the last one.
    pub step: Option<Step>,
}

/// The latest time that the limit has cost a point before its time was up.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Cut {
    /// The instant until which that point was current.
    pub replaced_at: SystemTime,
    /// The limit that would have kept it.
    pub needed_bytes: u64,
}

/// A point of a whole group.
pub struct GroupPoint<'a> {
    pub number: u64,
    pub taken_at: SystemTime,
    /// In the order of the trees. `None` for a tree that was not in the group then.
    pub trees: Vec<Option<&'a Point>>,
    /// No tree has lost it.
    pub is_whole: bool,
}

impl Point {
    /// The number exceeds `previous`, and is unlikely to name a point of an earlier history of the same copy.
    pub fn after(previous: u64, taken_at: SystemTime) -> Self {
        let micros = taken_at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_micros() as u64;
        let number = micros.max(previous + 1);
        Self { number, taken_at, size_bytes: None, written_bytes: 0, deleted_bytes: 0, step: None }
    }
}

impl Timeline {
    pub fn new(revision: Revision, first: Point) -> Self {
        let absences = Vec::from([Range { start: 0, end: first.number }]);
        Self { revision, points: vec![first], absences, cut: None }
    }

    pub fn last_number(&self) -> u64 {
        self.points.last().map_or(0, |point| point.number)
    }

    /// The oldest first, without the empty ones.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.points.iter().filter_map(|point| point.step.as_ref()).filter(|step| !step.is_empty())
    }

    /// The steps that lead back to the point, the oldest first.
    pub fn steps_to(&self, number: u64) -> Vec<Step> {
        let points = self.points.iter().filter(|point| point.number >= number);
        points.filter_map(|point| point.step).filter(|step| !step.is_empty()).collect()
    }

    /// `previous` is the number of the group's last point, which this tree may have missed.
    pub fn push(&mut self, mut point: Point, previous: u64, recorded: &Recorded) {
        if self.last_number() < previous {
            self.absences.push(self.last_number() + 1..point.number);
        }

        if let Some(last) = self.points.last_mut() {
            last.step = Some(recorded.step);
            if recorded.step.is_empty() {
                point.size_bytes = last.size_bytes;
            }
            // A database refills an emptied volume at once, so its size may hardly change.
            if last.size_bytes.is_some_and(|size| recorded.removed_bytes >= size / 2) {
                last.deleted_bytes = recorded.removed_bytes;
            }
        }
        self.points.push(Point { written_bytes: recorded.written_bytes, ..point });
    }

    pub fn is_measured(&self) -> bool {
        self.points.last().is_none_or(|point| point.size_bytes.is_some())
    }

    /// Gives the last point its size.
    pub fn set_size(&mut self, size_bytes: u64) {
        let mut newest = self.points.iter_mut().rev();
        if let Some(last) = newest.next() {
            last.size_bytes = Some(size_bytes);
        }

        let Some(previous) = newest.next() else { return };
        let before = previous.size_bytes.unwrap_or(0);
        let shrinkage = before.saturating_sub(size_bytes);
        if shrinkage >= before / 10 {
            previous.deleted_bytes = previous.deleted_bytes.max(shrinkage);
        }
    }

    fn was_absent(&self, number: u64) -> bool {
        number > self.last_number() || self.absences.iter().any(|absence| absence.contains(&number))
    }
}

/// The oldest first. A tree without a timeline is absent from all points.
pub fn of_group<'a>(timelines: &[Option<&'a Timeline>]) -> Vec<GroupPoint<'a>> {
    let mut points = BTreeMap::new();
    for (tree, timeline) in timelines.iter().enumerate() {
        for point in timeline.iter().flat_map(|timeline| &timeline.points) {
            let Point { number, taken_at, .. } = *point;
            let new = || GroupPoint { number, taken_at, trees: vec![None; timelines.len()], is_whole: true };
            points.entry(number).or_insert_with(new).trees[tree] = Some(point);
        }
    }

    for point in points.values_mut() {
        let mut lacking = timelines.iter().zip(&point.trees).filter(|(_, own)| own.is_none());
        point.is_whole = lacking.all(|(timeline, _)| timeline.is_none_or(|it| it.was_absent(point.number)));
    }
    points.into_values().collect()
}
