//! Limits the messages that all streams of a fan-out send together.
//!
//! A message costs far more than a change in it. When many nodes are concerned at once, each stream therefore waits for
//! its turn, and collects further changes meanwhile.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The time between two messages under load.
const INTERVAL: Duration = Duration::from_millis(2);
/// The messages of this much time may go at once, so a single change reaches 250 nodes without delay.
const BURST: Duration = Duration::from_millis(500);
/// Well below the time for which a stopping task waits for the confirmations of other nodes.
const MAX_WAIT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct MessageRate {
    /// The time at which all turns so far are over, if messages were spaced evenly.
    busy_until: Mutex<Option<Instant>>,
}

impl MessageRate {
    /// Returns the time at which a message that is ready now may be sent.
    pub(super) fn next_turn(&self, now: Instant) -> Instant {
        let mut busy_until = self.busy_until.lock();
        let backlog = busy_until.map_or(Duration::ZERO, |end| end.saturating_duration_since(now));
        *busy_until = Some(now + (backlog + INTERVAL).min(BURST + MAX_WAIT));
        now + backlog.saturating_sub(BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_wait_only_beyond_a_burst_and_for_a_limited_time() {
        let (rate, start) = (MessageRate::default(), Instant::now());
        let waits = Vec::from_iter((0..5000).map(|_| rate.next_turn(start) - start));
        assert_eq!([waits[250], waits[251], waits[4999]], [Duration::ZERO, INTERVAL, MAX_WAIT]);
        assert_eq!(rate.next_turn(start + MAX_WAIT), start + MAX_WAIT);
    }
}
