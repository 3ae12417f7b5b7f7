//! The times at which work items are planned again though nothing has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use super::WorkItems;

pub(super) struct WakeUps<I> {
    by_time: BTreeSet<(SystemTime, I)>,
    /// The earliest time of each item.
    by_item: BTreeMap<I, SystemTime>,
}

impl<I> Default for WakeUps<I> {
    fn default() -> Self {
        Self { by_time: BTreeSet::new(), by_item: BTreeMap::new() }
    }
}

impl<I: Ord + Clone> WakeUps<I> {
    /// Sets the wake-up times of `items`, which were just planned. Their earlier ones are void.
    pub(super) fn replace(&mut self, items: &WorkItems<I>, wake_ups: Vec<(SystemTime, I)>) {
        match items {
            WorkItems::All => *self = Self::default(),
            WorkItems::Only(items) => items.iter().for_each(|item| self.remove(item)),
        }
        self.add(wake_ups);
    }

    /// An item that has a time already keeps the earlier one.
    pub(super) fn add(&mut self, wake_ups: Vec<(SystemTime, I)>) {
        for (at, item) in wake_ups {
            if self.by_item.get(&item).is_none_or(|earliest| at < *earliest) {
                self.remove(&item);
                self.by_item.insert(item.clone(), at);
                self.by_time.insert((at, item));
            }
        }
    }

    pub(super) fn next(&self) -> Option<SystemTime> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Removes and returns the items whose time has come.
    pub(super) fn take_due(&mut self, now: SystemTime) -> Vec<I> {
        let is_due = |(at, _): &&(SystemTime, I)| *at <= now;
        let due: Vec<I> = self.by_time.iter().take_while(is_due).map(|(_, item)| item.clone()).collect();
        due.iter().for_each(|item| self.remove(item));
        due
    }

    fn remove(&mut self, item: &I) {
        if let Some((item, at)) = self.by_item.remove_entry(item) {
            self.by_time.remove(&(at, item));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(s: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(s)
    }

    #[test]
    fn an_item_keeps_its_earliest_wake_up_until_it_is_planned() {
        let mut wake_ups = WakeUps::default();
        wake_ups.replace(&WorkItems::All, vec![(at(5), 'a'), (at(3), 'a'), (at(9), 'b')]);
        assert_eq!(wake_ups.next(), Some(at(3)));
        assert_eq!(wake_ups.take_due(at(4)), ['a']);
        wake_ups.replace(&WorkItems::Only(['b'].into()), vec![]);
        assert_eq!(wake_ups.next(), None);
    }
}
