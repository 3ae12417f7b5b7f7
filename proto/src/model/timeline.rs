//! The record of the swarm's time that leaders have seen pass. See "Time" in `docs/internals/store.md`.
//!
//! A stamp is a time of the swarm's clock, which may jump forward and then stay ahead. So the difference of two stamps
//! is no age, and a stamp is no date. The timeline gives both.

use std::time::{Duration, SystemTime};

use super::{Meta, TimelineId};

/// The swarm's time runs a tenth slower while it is ahead. So its lead shrinks by a ninth of what it shows.
const SLEW_DIVISOR: u32 = 9;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timeline {
    pub id: TimelineId,
    pub meta: Meta,
    pub seen_until: SystemTime,
    /// Both have the oldest first.
    pub gaps: Vec<TimeGap>,
    pub corrections: Vec<ClockCorrection>,
}

/// A span that no leader has seen pass: the managers were down, or their clock has jumped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeGap {
    pub from: SystemTime,
    pub to: SystemTime,
}

/// The stamps from `since` on are ahead of the clock. At `seen_at`, they were ahead by `lead`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockCorrection {
    pub since: SystemTime,
    pub seen_at: SystemTime,
    pub lead: Duration,
}

impl Timeline {
    pub fn starting_at(now: SystemTime) -> Self {
        Self {
            id: "timeline".into(),
            meta: Meta::default(),
            seen_until: now,
            gaps: Vec::new(),
            corrections: Vec::new(),
        }
    }

    /// The time that the leaders have seen pass since `stamp`.
    pub fn age(&self, stamp: SystemTime) -> Duration {
        span(stamp, self.seen_until).saturating_sub(self.unseen_since(stamp))
    }

    pub fn unseen_since(&self, stamp: SystemTime) -> Duration {
        self.gaps.iter().map(|gap| span(gap.from.max(stamp), gap.to)).sum()
    }

    /// The time of day at `stamp`, by the corrected clock.
    pub fn date(&self, stamp: SystemTime) -> SystemTime {
        stamp.checked_sub(self.lead_at(stamp)).unwrap_or(stamp)
    }

    pub fn lead_at(&self, stamp: SystemTime) -> Duration {
        let correction = self.corrections.iter().rfind(|correction| correction.since <= stamp);
        correction.map_or(Duration::ZERO, |it| it.lead.saturating_sub(span(it.seen_at, stamp) / SLEW_DIVISOR))
    }
}

impl TimeGap {
    pub fn length(&self) -> Duration {
        span(self.from, self.to)
    }
}

fn span(from: SystemTime, to: SystemTime) -> Duration {
    to.duration_since(from).unwrap_or_default()
}
