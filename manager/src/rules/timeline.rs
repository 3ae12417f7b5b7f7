//! Turns the swarm's stamps into ages and dates that no jump of a clock can falsify. See "Time" in
//! `docs/internals/store.md`. The loop `timekeeper` writes the record that these functions read.
//!
//! Invariant: data that is kept for a time goes only by [`age`] or [`has_expired`], never by comparing a stamp with
//! the clock.

use std::time::{Duration, SystemTime};

use proto::model::{CopySettings, Expiry, SideCopy};
use raft_store::Tables;

/// The time that the leaders have seen pass since `stamp`. It lags by up to ten minutes, and changes only with the
/// timeline. `now` counts while there is none, as while a manager is too old to store it.
pub fn age(view: &Tables, stamp: SystemTime, now: SystemTime) -> Duration {
    match view.timeline() {
        Some(timeline) => timeline.age(stamp),
        None => now.duration_since(stamp).unwrap_or_default(),
    }
}

/// The time of day at `stamp`, by the corrected clock.
pub fn date(view: &Tables, stamp: SystemTime) -> SystemTime {
    view.timeline().map_or(stamp, |timeline| timeline.date(stamp))
}

/// Returns whether the copy has been kept for all its time. The timekeeper records that moment without a lag.
pub fn has_expired(view: &Tables, copy: &SideCopy, now: SystemTime) -> bool {
    lifetime(copy).is_some_and(|(since, keep)| age(view, since, now) >= keep)
}

/// The stamp at which the copy will expire, unless there is another gap.
pub fn expiry(view: &Tables, copy: &SideCopy) -> Option<SystemTime> {
    let (since, _) = lifetime(copy)?;
    let unseen = view.timeline().map_or(Duration::ZERO, |timeline| timeline.unseen_since(since));
    copy.expiry.time().map(|end| if end > since { end + unseen } else { end })
}

/// Replaces the copy's stamps with dates, for a client.
pub fn show_dates(view: &Tables, copy: &mut SideCopy) {
    copy.expiry = Expiry::from_time(expiry(view, copy).map(|stamp| date(view, stamp)));
    copy.taken_at = copy.taken_at.map(|stamp| date(view, stamp));
}

/// Since when the copy is kept, and for how long. A discarded one has no time at all.
fn lifetime(copy: &SideCopy) -> Option<(SystemTime, Duration)> {
    let end = copy.expiry.time()?;
    let unknown =
        || end.checked_sub(CopySettings::DEFAULT_KEEP).filter(|since| *since > SystemTime::UNIX_EPOCH);
    let since = copy.taken_at.or_else(unknown).unwrap_or(end);
    Some((since, end.duration_since(since).unwrap_or_default()))
}
