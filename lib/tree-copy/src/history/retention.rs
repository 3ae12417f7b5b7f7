//! Chooses the points that a history gives up: for their age, and for its limit.
//!
//! Pure. Invariant: until its time is up, the last point before each large deletion stays, whatever the limit. Only a disk
//! that fills up costs such points, and never the one before the largest or the latest deletion.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, SystemTime};

use super::timeline::{Cut, GroupPoint};

/// Once a period is as old as the first duration, it keeps only its last point. The second one is its length.
const TIERS: [(Duration, Duration); 4] = [
    (Duration::from_mins(10), Duration::from_mins(1)),
    (Duration::from_hours(1), Duration::from_mins(10)),
    (Duration::from_hours(6), Duration::from_hours(1)),
    (Duration::from_hours(48), Duration::from_hours(24)),
];

/// The tiers leave about half as many, but spare each point before a large deletion.
const MAX_POINTS: usize = 2000;

/// Any merge saves a few records, even of files that have only grown.
const MIN_FREED_BYTES: u64 = 64 << 10;

#[derive(Clone, Debug)]
pub struct Retention {
    pub now: SystemTime,
    /// The spans in which nothing has aged, since the clock may have jumped.
    pub unseen: Vec<Range<SystemTime>>,
    /// The time for which a point stays after the next one has replaced it.
    pub keep: Duration,
    /// `None`: a quarter of the room that the disk would have without the history.
    pub limit_bytes: Option<u64>,
}

impl Retention {
    pub fn age(&self, time: SystemTime) -> Duration {
        let unseen = self.unseen.iter().map(|gap| span(gap.start.max(time), gap.end));
        unseen.fold(span(time, self.now), Duration::saturating_sub)
    }
}

/// The sums of a point's figures over all trees.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    pub number: u64,
    pub taken_at: SystemTime,
    pub step_bytes: u64,
    pub deleted_bytes: u64,
    pub is_whole: bool,
}

impl From<&GroupPoint<'_>> for Summary {
    fn from(point: &GroupPoint<'_>) -> Self {
        let trees = || point.trees.iter().flatten();
        Self {
            number: point.number,
            taken_at: point.taken_at,
            step_bytes: trees().filter_map(|tree| tree.step).map(|step| step.bytes).sum(),
            deleted_bytes: trees().map(|tree| tree.deleted_bytes).sum(),
            is_whole: point.is_whole,
        }
    }
}

/// The oldest points, whose time is up.
pub fn expired(points: &[Summary], retention: &Retention) -> BTreeSet<u64> {
    let pairs = points.windows(2).take_while(|pair| retention.age(pair[1].taken_at) >= retention.keep);
    pairs.map(|pair| pair[0].number).collect()
}

/// The points that are too close to the next one for their age, and the remains of an interrupted thinning.
pub fn crowded(points: &[Summary], retention: &Retention) -> BTreeSet<u64> {
    let share_old_period = |one: SystemTime, other: SystemTime| {
        TIERS.iter().any(|(min_age, length)| {
            let end = end_of_period(one, *length);
            end == end_of_period(other, *length) && retention.age(end) >= *min_age
        })
    };
    let is_crowded = |pair: &&[Summary]| {
        let point = &pair[0];
        !point.is_whole || (point.deleted_bytes == 0 && share_old_period(point.taken_at, pair[1].taken_at))
    };
    points.windows(2).filter(is_crowded).map(|pair| pair[0].number).collect()
}

/// The deletions whose last point stays.
#[derive(Clone, Copy, Debug)]
pub enum Spared {
    All,
    LargestAndLatest,
}

/// Points that could go for a limit.
#[derive(Debug)]
pub struct Candidate {
    pub numbers: BTreeSet<u64>,
    pub cut: Cut,
    /// They go even if that frees little: the history then fits, or it has too many points.
    pub is_due: bool,
}

/// The best choice comes first. Merging frees an unknown amount, so ask again afterwards.
pub fn over_limit(points: &[Summary], limit_bytes: u64, spared: Spared) -> Vec<Candidate> {
    let spared = spared.among(points);
    // What was deleted had its room on the disk before.
    let counted = |index: usize| if spared.contains(&index) { 0 } else { points[index].step_bytes };
    let needed_bytes = (0..points.len()).map(counted).sum();
    let fits = |bytes: u64, count: usize| bytes <= limit_bytes && count <= MAX_POINTS;
    if fits(needed_bytes, points.len()) {
        return Vec::new();
    }

    let last = points.len() - 1;
    let mut rest = needed_bytes;
    let mut end = 0;
    while end < *spared.first().unwrap_or(&last) && !fits(rest, points.len() - end) {
        rest -= counted(end);
        end += 1;
    }
    let mut choices = vec![(0..end, fits(rest, points.len() - end))];

    // The points after a spared one lie on the way back to it, so they can only be merged. The very next one stays,
    // which keeps their steps apart from the deletion's.
    let stops = spared.iter().copied().skip(1).chain([last]);
    for run in spared.iter().zip(stops).map(|(index, stop)| index + 2..stop) {
        let older_half = run.start..run.start + run.len().div_ceil(2);
        choices.extend([(older_half, false), (run, false)]);
    }

    // No limit would have kept a point that goes because there are too many.
    let needed_bytes = if needed_bytes > limit_bytes { needed_bytes } else { u64::MAX };
    let candidate = |(dropped, is_enough): (Range<usize>, bool)| Candidate {
        cut: Cut { replaced_at: points[dropped.end].taken_at, needed_bytes },
        numbers: points[dropped].iter().map(|point| point.number).collect(),
        is_due: is_enough || points.len() > MAX_POINTS,
    };
    choices.into_iter().filter(|(dropped, _)| !dropped.is_empty()).map(candidate).collect()
}

/// Returns whether steps shrink by enough to give up points for it.
pub fn is_worthwhile(bytes_before: u64, bytes_after: u64) -> bool {
    bytes_before.saturating_sub(bytes_after) >= (bytes_before / 10).max(MIN_FREED_BYTES)
}

impl Spared {
    /// The positions of the points that stay.
    fn among(self, points: &[Summary]) -> BTreeSet<usize> {
        let mut all = (0..points.len()).filter(|index| points[*index].deleted_bytes > 0);
        match self {
            Self::All => all.collect(),
            Self::LargestAndLatest => {
                all.next_back().into_iter().chain(before_largest_deletion(points)).collect()
            }
        }
    }
}

/// A deletion may take several refreshes, so consecutive ones count as one. The earliest wins a tie.
fn before_largest_deletion(points: &[Summary]) -> Option<usize> {
    let mut largest = None;
    let mut run_bytes = 0;

    for (index, point) in points.iter().enumerate().rev() {
        run_bytes = if point.deleted_bytes == 0 { 0 } else { run_bytes + point.deleted_bytes };
        if run_bytes > 0 && largest.is_none_or(|(_, bytes)| run_bytes >= bytes) {
            largest = Some((index, run_bytes));
        }
    }
    largest.map(|(index, _)| index)
}

fn span(from: SystemTime, to: SystemTime) -> Duration {
    to.duration_since(from).unwrap_or_default()
}

fn end_of_period(time: SystemTime, length: Duration) -> SystemTime {
    let number = span(SystemTime::UNIX_EPOCH, time).as_secs() / length.as_secs();
    SystemTime::UNIX_EPOCH + Duration::from_secs((number + 1) * length.as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minute(number: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_mins(number)
    }

    /// A point for each minute, whose number is that minute.
    fn points(minutes: impl IntoIterator<Item = u64>) -> Vec<Summary> {
        let point = |number| Summary {
            number,
            taken_at: minute(number),
            step_bytes: 10,
            deleted_bytes: 0,
            is_whole: true,
        };
        minutes.into_iter().map(point).collect()
    }

    fn an_hour_at(now: u64) -> Retention {
        Retention { now: minute(now), unseen: Vec::new(), keep: Duration::from_hours(1), limit_bytes: None }
    }

    fn without(points: &[Summary], dropped: &BTreeSet<u64>) -> Vec<u64> {
        points.iter().map(|point| point.number).filter(|number| !dropped.contains(number)).collect()
    }

    #[test]
    fn a_point_expires_by_the_time_at_which_it_was_replaced() {
        let retention = an_hour_at(100);
        for (minutes, kept) in [(vec![0, 10, 90], vec![10, 90]), (vec![0, 40], vec![40]), (vec![0], vec![0])]
        {
            let points = points(minutes);
            assert_eq!(without(&points, &expired(&points, &retention)), kept);
        }
    }

    #[test]
    fn a_jump_of_the_clock_costs_no_point() {
        let retention = Retention { unseen: vec![minute(30)..minute(50_000)], ..an_hour_at(50_001) };
        let points = points(0..30);
        assert!(expired(&points, &retention).is_empty() && crowded(&points, &retention).is_empty());
    }

    #[test]
    fn a_day_of_minutes_thins_to_hours_but_spares_the_point_before_a_deletion() {
        let mut points = points(0..24 * 60);
        points[100].deleted_bytes = 1;
        let kept = without(&points, &crowded(&points, &an_hour_at(24 * 60)));

        assert_eq!(kept[..4], [59, 100, 119, 179]);
        assert_eq!(kept.len(), 1 + 18 + 5 * 6 + 60);
    }

    fn choices(points: &[Summary], limit_bytes: u64, spared: Spared) -> Vec<Vec<u64>> {
        let candidates = over_limit(points, limit_bytes, spared).into_iter();
        candidates.map(|candidate| candidate.numbers.into_iter().collect()).collect()
    }

    #[test]
    fn the_limit_takes_the_oldest_points_and_then_merges_between_the_deletions() {
        let mut points = points(0..13);
        assert!(choices(&points, 130, Spared::All).is_empty());
        assert_eq!(choices(&points, 100, Spared::All), [[0, 1, 2]]);

        points[1].deleted_bytes = 500;
        points[7].deleted_bytes = 100;
        let expected: [&[u64]; _] = [&[0], &[3, 4], &[3, 4, 5, 6], &[9, 10], &[9, 10, 11]];
        assert_eq!(choices(&points, 30, Spared::All), expected);
    }

    #[test]
    fn no_limit_takes_the_point_before_any_deletion() {
        for deletions in 0..1 << 8 {
            let mut points = points(0..9);
            for (index, point) in points.iter_mut().enumerate() {
                point.deleted_bytes = (deletions >> index) & 1;
            }
            let dropped = choices(&points, 0, Spared::All).concat();
            assert!(
                dropped.iter().all(|number| points[*number as usize].deleted_bytes == 0),
                "{deletions:b}"
            );
        }
    }

    #[test]
    fn a_full_disk_spares_the_largest_and_the_latest_deletion() {
        let mut points = points(0..10);
        // The second deletion has taken two refreshes.
        for (index, bytes) in [(0, 500), (2, 300), (3, 300), (5, 1), (7, 1)] {
            points[index].deleted_bytes = bytes;
        }
        let expected: [&[u64]; _] = [&[0, 1], &[4, 5], &[4, 5, 6]];
        assert_eq!(choices(&points, 0, Spared::LargestAndLatest), expected);
    }
}
