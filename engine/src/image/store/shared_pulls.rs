//! Shares one pull between all callers that want the same image at the same time.
//!
//! A caller may stop waiting without an effect on the others. When no caller waits any more, the pull is cancelled.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use metrics::Histogram;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Requester;
use crate::Error;
use crate::image::{PullProgress, RegistryAuth, ResolvedImage};

static DURATIONS: LazyLock<Histogram<1>> = LazyLock::new(|| {
    let help = "Time taken to pull an image, or to find that the node has it.";
    Histogram::global("swarm_image_pull_duration_seconds", help, ["result"], &[0.1, 1.0, 10.0, 60.0, 600.0])
});

/// Callers share a pull if they want the same image with the same credentials, for the same requester.
pub(super) type Key = (String, Option<RegistryAuth>, Requester);
type PullResult = Result<ResolvedImage, Error>;

#[derive(Default)]
pub(super) struct SharedPulls {
    running: Arc<Mutex<HashMap<Key, Arc<Pull>>>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

#[derive(Default)]
struct Pull {
    progress: watch::Sender<PullProgress>,
    result: watch::Sender<Option<PullResult>>,
}

/// The pull's side: it reports its progress here, and learns when it is cancelled.
pub(super) struct PullHandle {
    pull: Arc<Pull>,
    stop: CancellationToken,
}

impl PullHandle {
    pub(super) fn progress(&self) -> &watch::Sender<PullProgress> {
        &self.pull.progress
    }

    /// Returns when no caller waits any more, or at shutdown.
    pub(super) async fn until_cancelled(&self) {
        tokio::select! {
            () = self.stop.cancelled() => {}
            () = self.pull.result.closed() => {}
        }
    }
}

impl SharedPulls {
    /// Joins the pull of `key`. If there is none, `start` starts it.
    pub(super) async fn join<F>(
        &self,
        key: Key,
        progress: &watch::Sender<PullProgress>,
        start: impl FnOnce(PullHandle) -> F,
    ) -> PullResult
    where
        F: Future<Output = PullResult> + Send + 'static,
    {
        let image = key.0.clone();
        let (mut result, mut latest) = self.find_or_start(key, start);
        loop {
            if let Some(result) = result.borrow_and_update().as_ref() {
                progress.send_replace(latest.borrow_and_update().clone());
                return result.clone();
            }
            tokio::select! {
                changed = result.changed() => if changed.is_err() {
                    return Err(Error::Pull { image, reason: "it was interrupted".to_owned(), retry: true });
                },
                Ok(()) = latest.changed() => {
                    progress.send_replace(latest.borrow_and_update().clone());
                }
            }
        }
    }

    fn find_or_start<F>(
        &self,
        key: Key,
        start: impl FnOnce(PullHandle) -> F,
    ) -> (watch::Receiver<Option<PullResult>>, watch::Receiver<PullProgress>)
    where
        F: Future<Output = PullResult> + Send + 'static,
    {
        let mut running = self.running.lock();
        // A pull without callers is being cancelled, so it cannot be joined.
        let joinable = running.get(&key).filter(|pull| pull.result.receiver_count() > 0);
        if let Some(pull) = joinable {
            return (pull.result.subscribe(), pull.progress.subscribe());
        }
        let pull = Arc::new(Pull::default());
        let receivers = (pull.result.subscribe(), pull.progress.subscribe());
        running.insert(key.clone(), pull.clone());
        let work = start(PullHandle { pull: pull.clone(), stop: self.stop.clone() });
        let running_pull = RunningPull { running: self.running.clone(), key, pull };
        self.tasks.spawn(async move {
            let started = Instant::now();
            let result = work.await;
            DURATIONS.observe([if result.is_ok() { "succeeded" } else { "failed" }], started.elapsed());
            running_pull.finish(result);
        });
        receivers
    }

    /// Cancels all pulls and waits until they have ended.
    pub(super) async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// Removes the pull from the list when it ends. If it has panicked, its callers notice that there is no result.
struct RunningPull {
    running: Arc<Mutex<HashMap<Key, Arc<Pull>>>>,
    key: Key,
    pull: Arc<Pull>,
}

impl RunningPull {
    fn finish(self, result: PullResult) {
        let pull = self.pull.clone();
        drop(self);
        pull.result.send_replace(Some(result));
    }
}

impl Drop for RunningPull {
    fn drop(&mut self) {
        let mut running = self.running.lock();
        if running.get(&self.key).is_some_and(|current| Arc::ptr_eq(current, &self.pull)) {
            running.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::Notify;

    use super::*;
    use crate::image::PullPhase;

    fn key() -> Key {
        ("image".to_owned(), None, Requester::Swarm)
    }

    fn image() -> ResolvedImage {
        ResolvedImage { reference: "image".to_owned(), digest: "d".to_owned() }
    }

    #[tokio::test]
    async fn concurrent_callers_share_one_pull() {
        let (pulls, count, go) = (SharedPulls::default(), AtomicUsize::new(0), Arc::new(Notify::new()));
        let join = || async {
            let progress = watch::Sender::default();
            let result = pulls
                .join(key(), &progress, |handle| {
                    count.fetch_add(1, Ordering::SeqCst);
                    let go = go.clone();
                    async move {
                        go.notified().await;
                        handle.progress().send_modify(|progress| progress.phase = PullPhase::Done);
                        Ok(image())
                    }
                })
                .await;
            let phase = progress.borrow().phase;
            (result.unwrap(), phase)
        };
        let ((first, phase), (second, _), ()) = tokio::join!(join(), join(), async { go.notify_one() });
        assert_eq!((first, second, phase), (image(), image(), PullPhase::Done));
        assert_eq!(count.load(Ordering::SeqCst), 1);
    }

    #[tokio::test]
    async fn a_pull_that_panics_fails_and_can_be_repeated() {
        let (pulls, progress) = (SharedPulls::default(), watch::Sender::default());
        let broken = pulls.join(key(), &progress, |_handle| async { panic!("a test of panics") });
        assert!(matches!(broken.await, Err(Error::Pull { retry: true, .. })));
        assert_eq!(pulls.join(key(), &progress, |_handle| async { Ok(image()) }).await.unwrap(), image());
    }

    #[tokio::test]
    async fn a_pull_without_callers_is_cancelled() {
        let (pulls, ended) = (SharedPulls::default(), Arc::new(Notify::new()));
        let progress = watch::Sender::default();
        let start = |handle: PullHandle| {
            let ended = ended.clone();
            async move {
                handle.until_cancelled().await;
                ended.notify_one();
                Err(Error::NoSuchImage { image: "image".to_owned() })
            }
        };
        let mut caller = Box::pin(pulls.join(key(), &progress, start));
        assert!(futures_util::poll!(&mut caller).is_pending());
        drop(caller);
        ended.notified().await;
        pulls.shutdown().await;
    }
}
