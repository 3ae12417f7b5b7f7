//! Limits how often each sender can add to the audit log: a burst, and then a steady rate.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// While so many senders are being limited, no further one is admitted.
const MAX_SENDERS: usize = 1024;

pub struct RateLimit<K> {
    interval: Duration,
    /// The backlog that a burst leaves.
    max_backlog: Duration,
    /// The time at which each sender's events so far would be over, if they were spaced evenly.
    busy_until: Mutex<HashMap<K, Instant>>,
}

impl<K: Hash + Eq> RateLimit<K> {
    pub fn new(burst: u32, interval: Duration) -> Self {
        Self { interval, max_backlog: interval * (burst - 1), busy_until: Mutex::default() }
    }

    /// Counts an event, unless it is one too many.
    pub fn admit(&self, sender: K) -> bool {
        let (now, mut busy_until) = (Instant::now(), self.busy_until.lock());
        if busy_until.len() >= MAX_SENDERS {
            busy_until.retain(|_, end| *end > now);
        }
        let start = busy_until.get(&sender).map_or(now, |end| now.max(*end));
        let is_admitted = start <= now + self.max_backlog && busy_until.len() < MAX_SENDERS;
        if is_admitted {
            busy_until.insert(sender, start + self.interval);
        }
        is_admitted
    }

    pub fn is_exhausted(&self, sender: &K) -> bool {
        self.busy_until.lock().get(sender).is_some_and(|end| *end > Instant::now() + self.max_backlog)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_sender_gets_a_burst_and_then_a_steady_rate() {
        let limit = RateLimit::new(5, Duration::from_secs(1));
        let admitted = |sender| (0..100).filter(|_| limit.admit(sender)).count();
        assert_eq!(admitted("a"), 5);
        assert!(limit.is_exhausted(&"a") && !limit.is_exhausted(&"b"));
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!((admitted("a"), admitted("b")), (2, 5));
    }
}
