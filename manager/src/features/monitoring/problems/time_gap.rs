//! Reports that the swarm's time is ahead of this manager's clock.
//!
//! No command closes the gap, and a year takes ten to close by itself. So it is a problem only while it is
//! news. `swarmctl info` warns for as long as it lasts.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proto::model::NodeCondition;
use proto::stats::{Condition, ProblemCode};
use proto::units::duration;

use super::snapshot::Snapshot;
use crate::rules::condition::warning;

const NOTICE: Duration = Duration::from_secs(24 * 3600);

#[derive(Default)]
pub(super) struct TimeGap {
    first_seen: Mutex<Option<Instant>>,
}

impl TimeGap {
    /// Returns the gap unless it has been known for too long.
    pub fn observe(&self, gap: Option<Duration>, now: Instant) -> Option<Duration> {
        let mut first_seen = self.first_seen.lock();
        *first_seen = gap.map(|_| first_seen.unwrap_or(now));

        let is_news = now < (*first_seen)? + NOTICE;
        gap.filter(|_| is_news)
    }
}

pub(super) fn problem(snapshot: &Snapshot) -> Option<Condition> {
    let minutes = snapshot.time_gap?.as_secs() / 60;
    let node = snapshot.tables.node(snapshot.own_node.as_ref()?)?;
    // This manager's own clock is the likely cause, and is already listed.
    if node.conditions().has(NodeCondition::ClockSkew) {
        return None;
    }

    let gap = duration(Duration::from_secs(minutes * 60));
    let reason = format!("the swarm's timestamps are {gap} ahead of the clock of {}", node.name());
    let remedy = "Check each manager's clock with `timedatectl`. If all are right, one was ahead earlier: \
        revoke the tokens from that time, which expire too late. This notice ends after a day.";
    Some(warning(ProblemCode::TimeAhead, "time ahead", &reason, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_gap_is_news_for_a_day() {
        let start = Instant::now();
        let gap = Some(365 * NOTICE);
        let seen = TimeGap::default();

        assert_eq!(seen.observe(gap, start), gap);
        assert_eq!(seen.observe(gap, start + NOTICE / 2), gap);
        assert_eq!(seen.observe(gap, start + NOTICE), None);
        assert_eq!(seen.observe(None, start + 2 * NOTICE), None);
        assert_eq!(seen.observe(gap, start + 3 * NOTICE), gap);
    }
}
