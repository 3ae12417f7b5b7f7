//! Chooses the points that a history gives up: for their age, and for its limit.
//!
//! Pure. Invariant: until its time is up, the last point before the largest deletion stays, whatever the limit.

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

/// The next points that must go for the limit. Merging frees an unknown amount, so ask again afterwards.
pub fn over_limit(points: &[Summary], limit_bytes: u64) -> Option<(BTreeSet<u64>, Cut)> {
    let protected = before_largest_deletion(points);
    // What was deleted had its room on the disk before.
    let counted = |index: usize| if Some(index) == protected { 0 } else { points[index].step_bytes };
    let needed_bytes = (0..points.len()).map(counted).sum();
    let fits = |bytes: u64, count: usize| bytes <= limit_bytes && count <= MAX_POINTS;
    if fits(needed_bytes, points.len()) {
        return None;
    }

    let last = points.len() - 1;
    let dropped = if protected == Some(0) {
        // The points after it lie on the way back to it, so they can only be merged.
        2..last.min(2 + last / 2)
    } else {
        let mut rest = needed_bytes;
        let mut end = 0;
        while end < protected.unwrap_or(last) && !fits(rest, points.len() - end) {
            rest -= counted(end);
            end += 1;
        }
        0..end
    };
    if dropped.is_empty() {
        return None;
    }

    // No limit would have kept a point that goes because there are too many.
    let needed_bytes = if needed_bytes > limit_bytes { needed_bytes } else { u64::MAX };
    let cut = Cut { replaced_at: points[dropped.end].taken_at, needed_bytes };
    Some((points[dropped].iter().map(|point| point.number).collect(), cut))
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

    #[test]
    fn the_limit_takes_the_oldest_points_up_to_the_one_before_the_largest_deletion() {
        let mut points = points(0..10);
        let kept = |points: &[Summary], limit| over_limit(points, limit).map(|it| without(points, &it.0));
        assert_eq!(kept(&points, 100), None);
        assert_eq!(kept(&points, 30).unwrap(), [7, 8, 9]);

        // The second deletion has taken two refreshes.
        for (index, bytes) in [(1, 500), (3, 300), (4, 300)] {
            points[index].deleted_bytes = bytes;
        }
        assert_eq!(kept(&points, 30).unwrap(), [3, 4, 5, 6, 7, 8, 9]);
        assert_eq!(kept(&points[3..], 30).unwrap(), [3, 4, 8, 9]);
        assert_eq!(kept(&points[3..6], 0), None);
    }
}
