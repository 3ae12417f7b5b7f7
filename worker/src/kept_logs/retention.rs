//! Decides which kept logs have to go.
//!
//! The service that takes the most room gives way first, so a crash loop cannot push out the logs of other services.
//! It loses the repetitions of a failure before anything else, since the first failure names the cause.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Record;

pub(super) const MAX_AGE: Duration = Duration::from_hours(7 * 24);
const MAX_LOGS: usize = 10_000;
const DISK_PERCENT: u64 = 5;
/// A task that has worked for longer has recovered, so its failure is a new one.
const RECOVERY: Duration = Duration::from_mins(10);

/// The bytes of the disk that holds the logs.
#[derive(Clone, Copy)]
pub(super) struct Space {
    pub size: u64,
    pub free: u64,
}

/// The logs of each service, by its id. Each list is in the order of the logs' first lines, and is not empty.
#[derive(Default)]
pub(super) struct Index(BTreeMap<String, Vec<Arc<Record>>>);

impl Index {
    pub fn insert(&mut self, log: Record) {
        let logs = self.0.entry(log.context.service_id.clone()).or_default();
        let place = logs.partition_point(|other| other.first_line_at <= log.first_line_at);
        logs.insert(place, Arc::new(log));
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.0.values().flatten()
    }

    pub fn take_where(&mut self, is_taken: impl Fn(&Record) -> bool) -> Vec<Arc<Record>> {
        let mut taken = Vec::new();
        self.0.retain(|_, logs| {
            taken.extend(logs.extract_if(.., |log| is_taken(log)));
            !logs.is_empty()
        });
        taken
    }

    /// Removes the logs that are too old, too many or too large.
    pub fn take_surplus(&mut self, now: u64, space: Option<Space>) -> Vec<Arc<Record>> {
        let used = self.bytes();
        let max_bytes =
            space.map_or(u64::MAX, |space| (space.size / 100 * DISK_PERCENT).min((space.free + used) / 2));

        let mut surplus = self.take_where(|log| age(log, now) >= MAX_AGE);
        while self.bytes() > max_bytes {
            surplus.extend(self.take_from_largest(|log| log.bytes));
        }
        while self.iter().count() > MAX_LOGS {
            surplus.extend(self.take_from_largest(|_| 1));
        }
        surplus
    }

    pub fn time_to_expiry(&self, now: u64) -> Option<Duration> {
        self.iter().map(|log| MAX_AGE.saturating_sub(age(log, now))).min()
    }

    fn bytes(&self) -> u64 {
        self.iter().map(|log| log.bytes).sum()
    }

    fn take_from_largest(&mut self, size: fn(&Record) -> u64) -> Option<Arc<Record>> {
        let logs = self.0.values_mut().max_by_key(|logs| logs.iter().map(|log| size(log)).sum::<u64>())?;
        let repetition = logs.windows(2).position(|pair| repeats(&pair[0], &pair[1]));

        let taken = logs.remove(repetition.map_or(0, |index| index + 1));
        if logs.is_empty() {
            self.0.remove(&taken.context.service_id);
        }
        Some(taken)
    }
}

pub(super) fn age(log: &Record, now: u64) -> Duration {
    Duration::from_millis(now.saturating_sub(log.kept_at))
}

fn repeats(earlier: &Record, log: &Record) -> bool {
    let length = Duration::from_millis(log.last_line_at.saturating_sub(log.first_line_at));
    earlier.has_failed && log.has_failed && length < RECOVERY
}

#[cfg(test)]
mod tests {
    use proto::wire::LogContext;

    use super::*;

    fn log(service: &str, time: u64, has_failed: bool) -> Record {
        let context = LogContext {
            service_id: service.into(),
            task_id: format!("{service}{time}"),
            ..Default::default()
        };
        Record { context, first_line_at: time, last_line_at: time, kept_at: time, bytes: 100, has_failed }
    }

    fn index(logs: impl IntoIterator<Item = Record>) -> Index {
        let mut index = Index::default();
        logs.into_iter().for_each(|log| index.insert(log));
        index
    }

    fn left(index: &Index) -> Vec<&str> {
        index.iter().map(|log| log.context.task_id.as_str()).collect()
    }

    #[test]
    fn a_crash_loop_keeps_its_first_failure_and_leaves_other_services_their_logs() {
        let crashes = (2..50).rev().map(|time| log("db", time, true));
        let mut index = index(crashes.chain([log("api", 1, false)]));

        index.take_surplus(50, Some(Space { size: 8000, free: 8000 }));
        assert_eq!(left(&index), ["api1", "db2", "db48", "db49"]);
    }

    #[test]
    fn logs_give_way_on_a_disk_that_is_nearly_full() {
        let mut index = index((1..=4).map(|time| log("web", time, false)));

        index.take_surplus(5, Some(Space { size: 1 << 30, free: 0 }));
        assert_eq!(left(&index), ["web3", "web4"]);
    }

    #[test]
    fn logs_have_a_greatest_age_and_number() {
        let mut index = index((0..10_002).map(|time| log("web", time, false)));
        assert_eq!(index.take_surplus(0, None).len(), 2);

        let week = u64::try_from(MAX_AGE.as_millis()).unwrap();
        index.take_surplus(week + 10_000, None);
        assert_eq!(left(&index), ["web10001"]);
        assert_eq!(index.time_to_expiry(week + 10_000), Some(Duration::from_millis(1)));
    }
}
