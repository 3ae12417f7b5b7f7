//! Spaces out messages or commits under load, after a burst.
//!
//! A message or a commit costs far more than a change in it. Under load, a sender therefore waits for its turn, and collects
//! further changes meanwhile.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A burst may run this far ahead of the steady rate.
const BURST: Duration = Duration::from_millis(500);

pub(crate) struct Throttle {
    /// The time between two turns under load.
    interval: Duration,
    /// Turns follow each other faster if a sender would otherwise wait longer than this.
    max_wait: Duration,
    /// The time at which all turns so far are over, if they were spaced evenly.
    busy_until: Mutex<Option<Instant>>,
}

impl Throttle {
    pub(crate) fn new(interval: Duration, max_wait: Duration) -> Self {
        Self { interval, max_wait, busy_until: Mutex::default() }
    }

    /// Returns the time that it has waited, which is zero during a burst.
    pub(crate) async fn wait_for_turn(&self) -> Duration {
        let now = Instant::now();
        let turn = self.next_turn(now);
        if turn > now {
            tokio::time::sleep_until(turn).await;
        }
        turn - now
    }

    /// A wait close to the limit shows that there are more senders than turns.
    pub(crate) fn is_overload(&self, waited: Duration) -> bool {
        waited > self.max_wait.mul_f64(0.8)
    }

    fn next_turn(&self, now: Instant) -> Instant {
        let mut busy_until = self.busy_until.lock();
        let backlog = busy_until.map_or(Duration::ZERO, |end| end.saturating_duration_since(now));
        *busy_until = Some(now + (backlog + self.interval).min(BURST + self.max_wait));
        now + backlog.saturating_sub(BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_wait_only_beyond_a_burst_and_for_a_limited_time() {
        const INTERVAL: Duration = Duration::from_millis(2);
        const MAX_WAIT: Duration = Duration::from_secs(2);
        let (rate, start) = (Throttle::new(INTERVAL, MAX_WAIT), Instant::now());
        let waits = Vec::from_iter((0..5000).map(|_| rate.next_turn(start) - start));
        assert_eq!([waits[250], waits[251], waits[4999]], [Duration::ZERO, INTERVAL, MAX_WAIT]);
        assert_eq!(rate.next_turn(start + MAX_WAIT), start + MAX_WAIT);
    }
}
