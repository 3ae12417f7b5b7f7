//! The times that follow from the length of a lease.

use std::time::Duration;

/// A daemon that stops waits for one round of requests, however long the lease is.
const MAX_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The time for which one renewal keeps the fence open.
    pub length: Duration,
}

impl Timing {
    /// The least time between the starts of two rounds of requests.
    pub fn interval(self) -> Duration {
        self.timeout() / 2
    }

    /// The time for which a round waits for answers. A lease outlasts one round without any.
    pub fn timeout(self) -> Duration {
        (self.length / 4).min(MAX_TIMEOUT)
    }

    /// Covers a lease even if the holder's clock is 10 % slow and the waiting node's is 10 % fast.
    pub fn length_with_margin(self) -> Duration {
        self.length + self.length / 4
    }
}
