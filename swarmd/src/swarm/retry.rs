//! Decides when a failed start is tried again: each pause is twice as long as the one before, until all has worked for
//! a while.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use tokio::time::Instant;

/// Once an operator has removed the cause, such as a full disk, the start succeeds within this time.
const MAX_PAUSE: Duration = Duration::from_secs(60);
const PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_secs(1))
    .with_max_delay(MAX_PAUSE)
    .without_max_times();

#[derive(Debug)]
pub struct Retry {
    not_before: Instant,
    pauses: ExponentialBackoff,
}

impl Default for Retry {
    fn default() -> Self {
        Self { not_before: Instant::now(), pauses: PAUSES.build() }
    }
}

impl Retry {
    pub fn failed(&mut self) {
        let now = Instant::now();
        if now.duration_since(self.not_before) > MAX_PAUSE {
            self.pauses = PAUSES.build();
        }
        self.not_before = now + self.pauses.next().unwrap_or(MAX_PAUSE);
    }

    /// Delays the next attempt to `time` at least, without counting a failure.
    pub fn delay_until(&mut self, time: Instant) {
        self.not_before = self.not_before.max(time);
    }

    pub fn is_due(&self) -> bool {
        self.not_before <= Instant::now()
    }

    /// Returns when the next attempt becomes due. If it is due already, this never returns.
    pub async fn becomes_due(&self) {
        if self.is_due() {
            std::future::pending::<()>().await;
        }
        tokio::time::sleep_until(self.not_before).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pauses_double_until_there_is_no_failure_for_a_while() {
        let mut retry = Retry::default();
        assert!(retry.is_due());
        for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
            let start = Instant::now();
            retry.failed();
            assert!(!retry.is_due());
            retry.becomes_due().await;
            assert_eq!(start.elapsed().as_secs(), seconds);
        }
        tokio::time::sleep(MAX_PAUSE + Duration::from_secs(1)).await;
        let start = Instant::now();
        retry.failed();
        retry.becomes_due().await;
        assert_eq!(start.elapsed().as_secs(), 1);
    }
}
