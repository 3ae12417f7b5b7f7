//! Skips signers that do not work for a while.

use std::collections::HashMap;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::Failure;

/// The pauses are short, since nodes wait for their certificates while a signer is skipped.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(5);
const PAUSES: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(FIRST_PAUSE).with_max_delay(MAX_PAUSE).without_max_times();

/// The number of signers that are remembered. More can only come from earlier settings, and are then removed.
const MAX_SIGNERS: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Backoff(Mutex<HashMap<String, Pause>>);

#[derive(Debug)]
struct Pause {
    until: Instant,
    reason: String,
    next: ExponentialBackoff,
}

impl Backoff {
    fn known(&self) -> MutexGuard<'_, HashMap<String, Pause>> {
        self.0.lock()
    }

    /// Returns the reason why the signer is skipped at present, if it is.
    pub(super) fn current(&self, url: &str) -> Option<String> {
        let known = self.known();
        let pause = known.get(url).filter(|pause| pause.until > Instant::now());
        pause.map(|pause| pause.reason.clone())
    }

    /// Records the result of a request. Only an outage counts as a failure, since a signer that refuses one request may
    /// sign the next.
    pub(super) fn record(&self, url: &str, failure: Option<&Failure>) {
        let mut known = self.known();
        let Some(failure) = failure.filter(|failure| failure.is_outage()) else {
            known.remove(url);
            return;
        };
        if known.len() >= MAX_SIGNERS {
            known.clear();
        }
        let mut next = known.remove(url).map_or_else(|| PAUSES.build(), |pause| pause.next);
        let until = Instant::now() + next.next().unwrap_or(MAX_PAUSE);
        known.insert(url.into(), Pause { until, reason: failure.to_string(), next });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_signer_that_fails_is_skipped_for_a_while() {
        let (backoff, url) = (Backoff::default(), "https://a");
        assert_eq!(backoff.current(url), None);
        for length in [FIRST_PAUSE, FIRST_PAUSE * 2, FIRST_PAUSE * 4, FIRST_PAUSE * 8, MAX_PAUSE, MAX_PAUSE] {
            backoff.record(url, Some(&Failure::Timeout));
            assert_eq!(backoff.current(url), Some(Failure::Timeout.to_string()));
            tokio::time::advance(length - Duration::from_millis(1)).await;
            assert!(backoff.current(url).is_some(), "{length:?}");
            tokio::time::advance(Duration::from_millis(1)).await;
            assert_eq!(backoff.current(url), None, "{length:?}");
        }
        backoff.record(url, Some(&Failure::Refused("bad request".into())));
        assert_eq!(backoff.current(url), None, "a signer that answers is not skipped");
        backoff.record(url, Some(&Failure::Timeout));
        tokio::time::advance(FIRST_PAUSE).await;
        assert_eq!(backoff.current(url), None, "the backoff starts again");
    }
}
