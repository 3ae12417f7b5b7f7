//! The time that all managers share: they stamp their changes with it, and their control loops count delays in it.
//!
//! The clocks of machines differ, and may be set at any time. If changes were stamped with them, a delay that began
//! under one manager could last for hours under the next. So the time advances with the machine's monotonic clock.
//! Followers take it over from the leader with each message, and go on from there when they lead themselves.
//!
//! Users see the stamps as well. So the time approaches the wall clock, but so slowly that a delay changes by a tenth
//! at most. It jumps only forwards: to a wall clock that stays ahead, as after a machine was suspended, and away from a time
//! that cannot be right. A wall clock that is ahead for a moment must not be followed, since there is no quick way back.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use proto::Clock;
use tokio::time::Instant;

/// The part of the time passed by which the time is corrected at most.
const CORRECTION_DIVISOR: u32 = 10;

/// A wall clock that is ahead for this long is right: time services correct a wrong one sooner.
const TRUSTED_AFTER: Duration = Duration::from_secs(10 * 60);

/// The beginning of 2026, since 1970. An earlier time comes from a machine without a battery that has just started.
const EARLIEST: Duration = Duration::from_secs(1_767_225_600);

/// A message that shows an earlier time, by no more than this, was only late.
const MAX_TRANSIT: Duration = Duration::from_secs(1);

/// The time makes up for a lead of this size within ten minutes.
const TOLERATED_LEAD: Duration = Duration::from_secs(60);

/// Cheap to clone; all clones are the same clock.
#[derive(Clone)]
pub(crate) struct SharedClock(Arc<Inner>);

struct Inner {
    wall: Clock,
    last: Mutex<Reading>,
}

#[derive(Clone, Copy)]
struct Reading {
    at: Instant,
    time: SystemTime,
    /// Since then the wall clock has been ahead, and no leader has told the time.
    behind_since: Option<Instant>,
}

impl SharedClock {
    /// Begins with the time of the wall clock.
    pub(crate) fn new(wall: Clock) -> Self {
        let first = Reading { at: Instant::now(), time: wall.now(), behind_since: None };
        Self(Arc::new(Inner { wall, last: Mutex::new(first) }))
    }

    pub(crate) fn now(&self) -> SystemTime {
        self.adjust(|time| time)
    }

    /// Returns the clock in the form in which others read it.
    pub(crate) fn reader(&self) -> Clock {
        let clock = self.clone();
        Clock::new(move || clock.now())
    }

    pub(crate) fn wall(&self) -> Clock {
        self.0.wall.clone()
    }

    /// Returns how far the time is ahead of the wall clock, unless that is tolerated.
    pub(crate) fn lead(&self) -> Option<Duration> {
        self.now().duration_since(self.0.wall.now()).ok().filter(|lead| *lead > TOLERATED_LEAD)
    }

    /// Sets the time forward if it is earlier than `time`.
    pub(crate) fn advance_to(&self, time: SystemTime) {
        self.adjust(|now| now.max(time));
    }

    /// The time for a message, in milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> u64 {
        let since_epoch = self.now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
    }

    /// Takes over the time that a message of the leader shows. Zero comes from earlier versions, which show none.
    pub(crate) fn follow(&self, leader_ms: u64) {
        let leader = UNIX_EPOCH.checked_add(Duration::from_millis(leader_ms)).filter(|_| leader_ms > 0);
        let Some(leader) = leader else { return };
        let is_late = |now: SystemTime| now.duration_since(leader).is_ok_and(|late| late <= MAX_TRANSIT);
        self.0.last.lock().behind_since = None;
        self.adjust(|now| if is_late(now) { now } else { leader });
    }

    fn adjust(&self, adjusted: impl FnOnce(SystemTime) -> SystemTime) -> SystemTime {
        let wall = self.0.wall.now();
        let mut last = self.0.last.lock();
        let at = Instant::now();
        let passed = at.saturating_duration_since(last.at);
        let time = approach(last.time + passed, wall, passed / CORRECTION_DIVISOR);
        let is_wrong = time < UNIX_EPOCH + EARLIEST
            || last.behind_since.is_some_and(|since| at - since >= TRUSTED_AFTER);
        let time = adjusted(if is_wrong { time.max(wall) } else { time });
        *last = Reading { at, time, behind_since: (time < wall).then(|| last.behind_since.unwrap_or(at)) };
        time
    }
}

/// Moves `time` towards the wall clock, by `most` at most.
fn approach(time: SystemTime, wall: SystemTime, most: Duration) -> SystemTime {
    match wall.duration_since(time) {
        Ok(ahead) => time + ahead.min(most),
        Err(behind) => time - behind.duration().min(most),
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    const HOUR: Duration = Duration::from_secs(3600);
    const START: Duration = Duration::from_secs(1_800_000_000);

    /// A wall clock that shows `START` at first, and the variable by which it is set.
    fn wall() -> (Clock, Arc<Mutex<Duration>>) {
        let (began, shows) = (Instant::now(), Arc::new(Mutex::new(START)));
        let set = shows.clone();
        (Clock::new(move || UNIX_EPOCH + *shows.lock() + began.elapsed()), set)
    }

    fn measured(clock: &SharedClock, since: SystemTime) -> Duration {
        clock.now().duration_since(since).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_wall_clock_that_is_set_changes_a_delay_by_a_tenth_at_most() {
        for (set, expected) in
            [(START, MINUTE), (START - HOUR, MINUTE * 9 / 10), (START + HOUR, MINUTE * 11 / 10)]
        {
            let (wall, shown) = wall();
            let clock = SharedClock::new(wall);
            let since = clock.now();
            *shown.lock() = set;
            advance(MINUTE).await;
            assert_eq!(measured(&clock, since), expected);
            // In the end the time is that of the wall clock.
            advance(12 * HOUR).await;
            assert_eq!(clock.now(), clock.0.wall.now());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_has_the_time_of_the_leader_and_goes_on_from_there() {
        let ((leader, _), (follower, shown)) = (wall(), wall());
        *shown.lock() = START - 3 * HOUR;
        let (leader, follower) = (SharedClock::new(leader), SharedClock::new(follower));
        let since = leader.now();
        follower.follow(leader.now_ms());
        assert_eq!(follower.now(), since);
        // A late message sets nothing back, nor does one without a time.
        let late = leader.now_ms();
        advance(Duration::from_millis(900)).await;
        let now = follower.now();
        follower.follow(late);
        follower.follow(0);
        assert_eq!(follower.now(), now);
        // The leader is lost.
        advance(MINUTE).await;
        assert!(measured(&follower, since) >= MINUTE * 9 / 10, "{:?}", measured(&follower, since));
    }

    #[tokio::test(start_paused = true)]
    async fn a_wall_clock_that_is_ahead_is_followed_only_if_it_stays_ahead() {
        let (wall, shown) = wall();
        let clock = SharedClock::new(wall);
        for (ahead_for, is_followed) in [(MINUTE, false), (TRUSTED_AFTER, true)] {
            *shown.lock() = START + 20_000 * HOUR;
            let since = clock.now();
            advance(ahead_for).await;
            assert_eq!(measured(&clock, since) > HOUR, is_followed);
            *shown.lock() = START;
            advance(2 * MINUTE).await;
            assert_eq!(clock.now() == clock.0.wall.now(), !is_followed);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_was_wrong_by_years_is_followed_forwards() {
        let (wall, shown) = wall();
        *shown.lock() = Duration::ZERO;
        let clock = SharedClock::new(wall);
        *shown.lock() = START;
        assert_eq!(clock.now(), UNIX_EPOCH + START);
        assert_eq!(clock.lead(), None);
        clock.advance_to(UNIX_EPOCH + START + HOUR);
        assert_eq!(clock.lead(), Some(HOUR));
        clock.advance_to(UNIX_EPOCH);
        assert_eq!(clock.now(), UNIX_EPOCH + START + HOUR);
    }
}
