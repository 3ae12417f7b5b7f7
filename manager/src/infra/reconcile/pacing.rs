//! Holds work items back after a slow plan, so that their next plan covers more changes.
//!
//! Some plans read all nodes, or all tasks of a service. Without a pause, they would be repeated after each report of a
//! node, and their cost would grow with the square of the size. Other work items are not held back.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

/// A faster plan costs less than the commit of its actions.
const SLOW_PLAN: Duration = Duration::from_millis(5);
/// This part of a plan's duration is proportional to its result, so a pause would not save it.
const TIME_PER_ACTION: Duration = Duration::from_micros(5);
/// The pause, as a multiple of the rest of the plan's duration, which thus takes at most a tenth of a core.
const PAUSE_FACTOR: u32 = 9;
const MAX_PAUSE: Duration = Duration::from_secs(5);

pub(super) struct Pacing<I> {
    /// The work items of each recent slow plan, with the end of their pause.
    paused: Vec<(SystemTime, BTreeSet<I>)>,
}

impl<I> Default for Pacing<I> {
    fn default() -> Self {
        Self { paused: Vec::new() }
    }
}

impl<I: Ord + Clone> Pacing<I> {
    /// Records a plan of `items` that began at `start`.
    pub(super) fn record(&mut self, items: &BTreeSet<I>, start: SystemTime, took: Duration, actions: usize) {
        let overhead = took.saturating_sub(TIME_PER_ACTION * actions as u32);
        if overhead >= SLOW_PLAN {
            self.paused.push((start + took + (overhead * PAUSE_FACTOR).min(MAX_PAUSE), items.clone()));
        }
    }

    /// Removes the paused work items from `items`, and returns each with the end of its pause.
    pub(super) fn take_paused(&mut self, items: &mut BTreeSet<I>, now: SystemTime) -> Vec<(SystemTime, I)> {
        self.paused.retain(|(end, _)| *end > now);
        let mut taken = Vec::new();
        for (end, paused) in &self.paused {
            taken.extend(items.extract_if(.., |item| paused.contains(item)).map(|item| (*end, item)));
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(ms)
    }

    #[test]
    fn only_the_items_of_a_slow_plan_wait() {
        let mut pacing = Pacing::default();
        pacing.record(&['a'].into(), at(0), Duration::from_millis(100), 0);
        pacing.record(&['b'].into(), at(100), Duration::from_millis(1), 0);
        pacing.record(&['c'].into(), at(0), Duration::from_millis(100), 20_000);
        let mut items = BTreeSet::from(['a', 'b', 'c']);
        assert_eq!(pacing.take_paused(&mut items, at(101)), [(at(1000), 'a')]);
        assert_eq!(items, ['b', 'c'].into());
        assert_eq!(pacing.take_paused(&mut ['a'].into(), at(1000)), []);
    }

    #[test]
    fn a_pause_is_limited() {
        let mut pacing = Pacing::default();
        pacing.record(&['a'].into(), at(0), Duration::from_secs(60), 0);
        assert_eq!(pacing.take_paused(&mut ['a'].into(), at(60_000)), [(at(65_000), 'a')]);
    }
}
