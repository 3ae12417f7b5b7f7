//! Retries the requests of a pull after temporary errors, and shows in the pull's progress why it waits.
//!
//! - A registry that is busy or limits the rate is asked again after the pause that it has requested.
//! - A registry that has answered before and is away now is retried for as long as a restart of it takes.
//! - A registry that cannot be reached at the first contact is not retried, since its name may be mistyped: the user sees
//!   the error at once.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use proto::with_causes;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::image::PullProgress;
use crate::{Error, TlsFault};

/// The longest time that a pull waits for a busy registry. Then the task is rejected, and the managers try another
/// node.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// The same limit after an interrupted answer: enough for a restart of the registry.
const INTERRUPTED_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSES: ExponentialBuilder = backoff::between(Duration::from_millis(500), Duration::from_secs(15));

/// The back-off and the time limit for the retries of one request.
pub(crate) struct Retry<'a> {
    progress: &'a watch::Sender<PullProgress>,
    pauses: ExponentialBackoff,
    since: Instant,
    /// The longest time to wait, whatever the error.
    limit: Duration,
    is_first_contact: bool,
}

impl<'a> Retry<'a> {
    pub(crate) fn new(progress: &'a watch::Sender<PullProgress>) -> Self {
        Self {
            progress,
            pauses: PAUSES.build(),
            since: Instant::now(),
            limit: BUSY_TIMEOUT,
            is_first_contact: false,
        }
    }

    /// For a registry that may not exist.
    pub(crate) fn first_contact(progress: &'a watch::Sender<PullProgress>) -> Self {
        Self { is_first_contact: true, ..Self::new(progress) }
    }

    /// Waits no longer than `limit`.
    pub(crate) fn at_most(self, limit: Duration) -> Self {
        Self { limit, ..self }
    }

    /// Repeats `request` until it succeeds, its error is permanent or the time is up.
    pub(crate) async fn repeat<T, F>(mut self, request: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        loop {
            match request().await {
                Ok(answer) => return Ok(answer),
                Err(error) => self.wait(error).await?,
            }
        }
    }

    /// Returns when the request that has failed with `error` may be repeated.
    ///
    /// # Errors
    /// The error itself, if it is permanent or the pull has waited long enough.
    pub(crate) async fn wait(&mut self, error: Error) -> Result<(), Error> {
        let (limit, wanted) = match &error {
            Error::Busy { pause, .. } => (BUSY_TIMEOUT, pause.unwrap_or_default()),
            Error::Unreachable { tls, .. }
                if !self.is_first_contact && !tls.is_some_and(TlsFault::is_lasting) =>
            {
                (INTERRUPTED_TIMEOUT, Duration::ZERO)
            }
            Error::Pull { retry: true, .. } => (INTERRUPTED_TIMEOUT, Duration::ZERO),
            _ => return Err(error),
        };
        // The pause is a little longer than wanted, by another time on each node, so that not all come back at once.
        let pause = wanted.saturating_add(backoff::next(&mut self.pauses));
        if self.since.elapsed().saturating_add(pause) > limit.min(self.limit) {
            return Err(without_retry(error));
        }
        self.progress.send_modify(|progress| progress.waits_for = Some(with_causes(&error)));
        tokio::time::sleep(pause).await;
        self.progress.send_modify(|progress| progress.waits_for = None);
        Ok(())
    }
}

/// The callers need not repeat what this module has repeated.
fn without_retry(error: Error) -> Error {
    match error {
        Error::Pull { image, reason, .. } => Error::Pull { image, reason, retry: false },
        error => error,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use futures_util::FutureExt;

    use super::*;
    use crate::Verdict;

    fn busy(seconds: u64) -> Error {
        let pause = Some(Duration::from_secs(seconds));
        Error::Busy { registry: "r".to_owned(), reason: "429".to_owned(), pause }
    }

    fn broken() -> Error {
        Error::Pull { image: "i".to_owned(), reason: "reset".to_owned(), retry: true }
    }

    fn unreachable(reason: &str) -> Error {
        Error::Unreachable { registry: "r".to_owned(), reason: reason.to_owned(), tls: None }
    }

    /// Makes a request that fails with `errors` first. Returns its result and the milliseconds that it took.
    async fn request(errors: Vec<Error>) -> (Result<(), Error>, u128) {
        let (progress, begun) = (watch::Sender::default(), Instant::now());
        let errors = RefCell::new(errors.into_iter());
        let attempt = || std::future::ready(errors.borrow_mut().next().map_or(Ok(()), Err));
        let result = Retry::first_contact(&progress).repeat(attempt).await;
        (result, begun.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_registry_gets_the_pauses_that_it_asks_for() {
        let (result, took) = request(vec![busy(30), busy(0)]).await;
        assert!(result.is_ok() && (31_500..33_100).contains(&took), "{result:?} after {took} ms");
        let (result, took) = request(vec![busy(6 * 3600)]).await;
        assert!(matches!(result, Err(Error::Busy { .. })) && took == 0, "{result:?} after {took} ms");
        let progress = watch::Sender::default();
        let mut retry = Retry::new(&progress).at_most(Duration::from_secs(15));
        assert!(retry.wait(busy(30)).now_or_never().unwrap().is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_broken_connection_is_repeated_for_seconds_and_a_permanent_error_never() {
        let (result, took) = request(vec![broken(), broken()]).await;
        assert!(result.is_ok() && took < 4000, "{result:?} after {took} ms");
        let (result, took) = request(vec![broken(); 20]).await;
        assert_eq!(result.unwrap_err().verdict(), Verdict::Reject);
        assert!((3000..10_100).contains(&took), "{took} ms");
        for permanent in [unreachable("refused"), Error::NoSuchImage { image: "i".to_owned() }] {
            let (result, took) = request(vec![permanent]).await;
            assert!(result.is_err() && took == 0, "{result:?} after {took} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pull_outlasts_a_restart_of_the_registry() {
        let progress = watch::Sender::default();
        assert!(Retry::new(&progress).wait(unreachable("refused")).await.is_ok());
        let certificate = Error::Unreachable {
            registry: "r".to_owned(),
            reason: String::new(),
            tls: Some(TlsFault::UnknownIssuer),
        };
        assert!(Retry::new(&progress).wait(certificate).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn the_progress_shows_why_a_pull_waits() {
        let progress = watch::Sender::default();
        let mut retry = Retry::new(&progress);
        let mut waiting = Box::pin(retry.wait(busy(30)));
        assert!(futures_util::poll!(&mut waiting).is_pending());
        let reason = progress.borrow().waits_for.clone();
        assert_eq!(reason.as_deref(), Some("registry r refuses requests for the moment: 429"));
        waiting.await.unwrap();
        assert_eq!(*progress.borrow(), PullProgress::default());
    }
}
