//! Starts a container, waits for its end, and restarts or removes it as its settings say.

mod adopt;
pub(crate) mod health;
mod remove;
pub(crate) mod restart;
pub(super) mod stop;

use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use backon::{BackoffBuilder, ExponentialBuilder};
use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use proto::with_causes;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::registry::{Entry, Progress};
use super::sandboxes::Sandboxes;
use super::store::Store;
use super::volumes::VolumeMounts;
use super::warn_if_failed;
use crate::Verdict;
use crate::container::{Containers, Error, State, Status};
use crate::exec::Processes;
use crate::health::Health;
use crate::image::Images;
use crate::runtime::containerd::Containerd;
use crate::runtime::{Exit, Started};

/// Docker's exit code for a container whose end nobody has seen, as after a reboot.
const UNKNOWN_EXIT: u32 = 255;
/// The pauses between attempts while containerd does not run.
const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(250), Duration::from_secs(2));
/// The attempts that a start makes while containerd does not run. It is back within seconds.
const START_ATTEMPTS: usize = 10;

/// A handle; all clones share the same jobs.
#[derive(Clone)]
pub(super) struct Supervisor {
    pub store: Arc<Store>,
    pub sandboxes: Arc<Sandboxes>,
    pub mounts: Arc<VolumeMounts>,
    pub runtime: Containers<Containerd>,
    pub images: Images,
    pub processes: Processes,
    pub jobs: TaskTracker,
    /// Cancelled when the machine shuts down: no container starts any more.
    pub shutdown: CancellationToken,
    /// Cancelled when the daemon stops: the containers keep running without supervision.
    pub stop: CancellationToken,
}

impl Supervisor {
    /// Runs `work` to its end, also if the caller is dropped.
    pub(super) async fn complete<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        let (outcome, completed) = oneshot::channel();
        self.spawn(work.map(|result| drop(outcome.send(result))));
        completed.await.unwrap_or(Err(Error::Interrupted))
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.jobs.spawn(self.stop.clone().run_until_cancelled_owned(work.boxed()));
    }

    pub(super) async fn start_entry(&self, entry: &Arc<Entry>) -> Result<bool, Error> {
        let mut progress = entry.lock().await?;
        match entry.status() {
            _ if self.shutdown.is_cancelled() => return Err(Error::Interrupted),
            Status::Paused => return Err(Error::Paused(entry.name())),
            Status::Running | Status::Restarting => return Ok(false),
            _ => progress.short_runs = 0,
        }
        let launched = self.launch(entry, &mut progress, 0).await;
        if launched.is_err() {
            self.processes.release(&entry.id);
            self.remove_if_wanted(entry, &progress).await;
        }
        launched.map(|()| true)
    }

    async fn launch(&self, entry: &Arc<Entry>, progress: &mut Progress, restarts: u32) -> Result<(), Error> {
        let time = SystemTime::now();
        match Box::pin(self.start_parts(entry, std::mem::take(&mut progress.is_unchanged))).await {
            Ok(started) => {
                self.store.note(entry, |state| begin_run(state, started, time, restarts)).await;
                self.store.publish(entry, "start", &[]);
                self.supervise(entry.clone());
                self.sandboxes.update_links_to(entry);
                Ok(())
            }
            Err(error) => {
                self.release_parts(entry).await;
                let reason = with_causes(&error);
                let fail = |state: &mut State| {
                    (state.exit_code, state.error, state.restarts) =
                        (exit_code(&error), reason.clone(), restarts);
                };
                self.store.note(entry, fail).await;
                Err(error)
            }
        }
    }

    async fn start_parts(&self, entry: &Entry, is_unchanged: bool) -> Result<Started, Error> {
        let (container, runtime) = (entry.get(), &self.runtime);
        self.sandboxes.check_links(&container)?;
        self.mounts.mount_volumes(&container).await?;
        let sandbox = self.sandboxes.enter_sandbox(&container).await?;
        let mut config = self.sandboxes.config_in(&container, &sandbox);
        self.sandboxes.join_namespaces(&container, &mut config).await?;
        runtime.save_names(&config, &container.name, &container.spec.image, &container.spec.image_id)?;
        if is_unchanged && !container.spec.changes_with_each_start() {
            runtime.write_files(&config)?;
        } else {
            match runtime.reset(&config).await {
                // containerd has started with new databases.
                Err(crate::Error::NoSuchContainer { .. }) => {
                    // The image's name may stand for another image by now.
                    config.image = self.images.inspect(&container.spec.image_id).await?.reference;
                    runtime.create(&config).await?;
                }
                reset => reset?,
            }
        }
        Ok(self.start_process(&entry.id).await?)
    }

    /// If containerd is killed during the start, the process may run or have ended. A second start finds that out.
    async fn start_process(&self, id: &str) -> Result<Started, crate::Error> {
        let mut started = self.runtime.start(id).await;
        for pause in RETRY.build().take(START_ATTEMPTS) {
            if !matches!(started, Err(crate::Error::Unavailable { .. })) {
                break;
            }
            tokio::time::sleep(pause).await;
            started = match self.runtime.start(id).await {
                Err(crate::Error::Exists { .. }) => Ok(Started { pid: 0, is_checked: false }),
                started => started,
            };
        }
        started
    }

    /// Frees what only a running container needs.
    pub(super) async fn release_parts(&self, entry: &Entry) {
        let container = entry.get();
        self.sandboxes.leave_sandbox(&container).await;
        self.mounts.unmount_volumes(&container).await;
    }

    /// Checks the health of a running container until it ends.
    pub(super) fn supervise(&self, entry: Arc<Entry>) {
        let this = self.clone();
        self.spawn(async move {
            let exit = tokio::select! {
                exit = this.wait_for_exit(&entry.id) => exit,
                never = this.check_health(&entry) => match never {},
            };
            let mut progress = entry.lock_in_any_status().await;
            this.finish_run(&entry, &mut progress, &exit).await;
            if entry.status() == Status::Restarting {
                this.restart_later(entry.clone(), &progress);
            } else {
                this.remove_if_wanted(&entry, &progress).await;
            }
        });
    }

    async fn wait_for_exit(&self, id: &str) -> Exit {
        // The exit is known even if it cannot be saved, as on a full disk.
        let (seen, mut pauses) = (OnceLock::new(), RETRY.build());
        loop {
            match self.runtime.watch(id, &|exit| _ = seen.set(exit.clone())).await {
                Ok(exit) => return exit,
                Err(error) if error.verdict() == Verdict::Retry => backoff::sleep(&mut pauses).await,
                Err(error) => {
                    tracing::warn!(
                        container = id,
                        error = with_causes(&error),
                        "cannot follow a container to its end"
                    );
                    return seen.get().cloned().unwrap_or_else(unknown_exit);
                }
            }
        }
    }

    pub(super) async fn finish_run(&self, entry: &Entry, progress: &mut Progress, exit: &Exit) {
        let container = entry.get();
        // Both mostly wait, so `--rm` begins here. It repeats this step, and reports an error then.
        let removal = is_removed_at_end(entry, progress).then(|| self.runtime.remove(&entry.id));
        tokio::join!(self.release_parts(entry), OptionFuture::from(removal));
        let length = container.state.started.and_then(|started| exit.at.duration_since(started).ok());
        let length = length.unwrap_or_default();
        progress.short_runs =
            if length < restart::LONG_RUN { progress.short_runs.saturating_add(1) } else { 0 };
        let end = |state: &mut State| {
            (state.exit_code, state.oom_killed, state.finished) = (exit.code, exit.oom, Some(exit.at));
            (state.pid, state.exits) = (0, state.exits + 1);
            if exit.lost_logger {
                state.error = Exit::LOST_LOGGER.into();
            }
            state.status =
                if container.spec.restart.restarts(state) { Status::Restarting } else { Status::Exited };
        };
        self.store.note(entry, end).await;
        entry.get().events().exited(&self.store.events, exit.code, exit.oom, Some(length));
    }

    /// Starts a container whose status is `Restarting` after a pause. A start that fails is repeated like a run that fails,
    /// since a port or a network file system may be available soon.
    pub(super) fn restart_later(&self, entry: Arc<Entry>, progress: &Progress) {
        let (this, exits, mut short_runs) = (self.clone(), entry.get().state.exits, progress.short_runs);
        let is_due = move |state: &State| state.status == Status::Restarting && state.exits == exits;
        self.spawn(async move {
            loop {
                let mut changes = entry.subscribe();
                let cancelled = async { drop(changes.wait_for(|container| !is_due(&container.state)).await) };
                let _ = tokio::time::timeout(restart::pause(short_runs), cancelled).await;
                let mut progress = entry.lock_in_any_status().await;
                let state = entry.get().state;
                if !is_due(&state)
                    || this.shutdown.is_cancelled()
                    || this.launch(&entry, &mut progress, state.restarts.saturating_add(1)).await.is_ok()
                {
                    return;
                }
                let container = entry.get();
                tracing::warn!(
                    container = container.name,
                    error = container.state.error,
                    "cannot restart a container"
                );
                if !container.spec.restart.restarts(&container.state) {
                    return this.store.note(&entry, |state| state.status = Status::Exited).await;
                }
                short_runs = short_runs.saturating_add(1);
            }
        });
    }

    /// Obeys `--rm`.
    pub(super) async fn remove_if_wanted(&self, entry: &Entry, progress: &Progress) {
        if is_removed_at_end(entry, progress) {
            warn_if_failed(
                &entry.id,
                "remove a container that has ended",
                self.remove_ended(entry, true).await,
            );
        }
    }
}

fn is_removed_at_end(entry: &Entry, progress: &Progress) -> bool {
    entry.get().spec.auto_remove && progress.restarts_in_progress == 0
}

pub(super) fn begin_run(state: &mut State, started: Started, time: SystemTime, restarts: u32) {
    *state = State {
        status: Status::Running,
        pid: started.pid,
        started: Some(time),
        restarts,
        health: started.is_checked.then(Health::default),
        // A caller that waits for the end of the last run may not have seen these yet.
        exit_code: state.exit_code,
        finished: state.finished,
        exits: state.exits,
        ..State::default()
    };
}

pub(super) fn unknown_exit() -> Exit {
    Exit { code: UNKNOWN_EXIT, oom: false, lost_logger: false, at: SystemTime::now() }
}

/// The code that a shell has for the same failure, or else Docker's.
fn exit_code(error: &Error) -> u32 {
    let Error::Runtime(crate::Error::Start { reason }) = error else { return 128 };
    if reason.contains("executable file not found") || reason.contains("no such file or directory") {
        127
    } else if reason.contains("permission denied") || reason.contains("is a directory") {
        126
    } else {
        128
    }
}
