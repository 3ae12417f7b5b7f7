//! Starts a containerd for this node, restarts it when it ends, and stops it at the end.
//!
//! containerd has its own process group and logs to a file, so it goes on when this process is killed. The next process
//! finds it by its pid file and adopts it. Containers belong to their shims, so they also go on without containerd.

mod config;
mod log;
mod process;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use proto::with_causes;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Config;
use super::exits::Exits;
use crate::Error;
use crate::containerd::NAMESPACE;
use crate::program::find_program;
use process::Process;

/// The pauses before containerd is started again.
const RESTART_PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(100))
    .with_max_delay(Duration::from_secs(10))
    .without_max_times();
/// If containerd has run for so long, the pauses before its next starts begin with the shortest again.
const STABLE_UPTIME: Duration = Duration::from_secs(60);
/// containerd is killed if it does not end within this time.
const STOP_GRACE: Duration = Duration::from_secs(10);
const LOG_CHECK: Duration = Duration::from_secs(60);

/// If it is dropped without [`shutdown`](Self::shutdown), containerd goes on, and the next process adopts it.
#[derive(Debug)]
pub(super) struct Supervisor {
    socket: PathBuf,
    log: PathBuf,
    status: Arc<Status>,
    stop: CancellationToken,
    abandon: CancellationToken,
    tasks: TaskTracker,
}

#[derive(Debug)]
struct Status {
    /// 0 while containerd does not run.
    pid: AtomicU32,
    ends: AtomicU32,
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.abandon.cancel();
    }
}

/// The files of this node's containerd.
#[derive(Debug, Clone)]
struct Paths {
    binary: PathBuf,
    config: PathBuf,
    pidfile: PathBuf,
    socket: PathBuf,
    log: PathBuf,
    bundles: PathBuf,
}

/// A containerd, and the work that saves the exits which it would discard during its start.
struct Instance {
    process: Process,
    saving_exits: BoxFuture<'static, ()>,
}

impl Instance {
    async fn launch(paths: &Paths, exits: &Exits) -> Result<Self, Error> {
        let saving_exits = exits.ask_shims(&paths.bundles, &paths.socket).await.boxed();
        Ok(Self { process: Process::launch(paths)?, saving_exits })
    }
}

fn directory(exec_root: &Path) -> PathBuf {
    exec_root.join("containerd")
}

/// The directory for state that is lost when the machine restarts.
fn state_directory(exec_root: &Path) -> PathBuf {
    directory(exec_root).join("state")
}

/// The directory with the bundle of each container that has a shim.
pub(super) fn bundles_directory(exec_root: &Path) -> PathBuf {
    state_directory(exec_root).join("io.containerd.runtime.v2.task").join(NAMESPACE)
}

impl Supervisor {
    /// Adopts a running containerd or starts one. It may not answer yet when this returns.
    pub(super) async fn start(settings: &Config, exits: Exits) -> Result<Self, Error> {
        let Config { data_root, exec_root, containerd_cgroup, .. } = settings;
        let missing = || Error::NotInstalled { program: "containerd", package: "containerd" };
        let directory = directory(exec_root);
        let paths = Paths {
            binary: find_program("containerd").ok_or_else(missing)?,
            config: directory.join("config.toml"),
            pidfile: directory.join("containerd.pid"),
            socket: directory.join("containerd.sock"),
            log: data_root.join("containerd.log"),
            bundles: bundles_directory(exec_root),
        };
        config::write(
            &paths,
            &data_root.join("containerd"),
            &state_directory(exec_root),
            containerd_cgroup.as_deref(),
        )?;
        let first = match Process::adopt(&paths)? {
            Some(process) => Instance { process, saving_exits: async {}.boxed() },
            None => Instance::launch(&paths, &exits).await?,
        };
        let status = Arc::new(Status { pid: first.process.pid().into(), ends: 0.into() });
        let stop = CancellationToken::new();
        let (tasks, socket, log) = (TaskTracker::new(), paths.socket.clone(), paths.log.clone());
        let abandon = CancellationToken::new();
        let supervised = supervise(paths, exits, first, status.clone(), stop.clone());
        tasks.spawn(abandon.clone().run_until_cancelled_owned(supervised));
        tasks.close();
        Ok(Self { socket, log, status, stop, abandon, tasks })
    }

    pub(super) fn socket(&self) -> &Path {
        &self.socket
    }

    /// `None` while containerd does not run.
    pub(super) fn pid(&self) -> Option<u32> {
        Some(self.status.pid.load(Ordering::Relaxed)).filter(|pid| *pid != 0)
    }

    /// The number of times that containerd has ended or could not be started.
    pub(super) fn ends(&self) -> u32 {
        self.status.ends.load(Ordering::Relaxed)
    }

    /// Adds the path of containerd's log to an error of the start, and the remedy for the usual cause.
    pub(super) fn explain(&self, mut error: Error) -> Error {
        if let Error::Unavailable { reason } | Error::Containerd { reason, .. } = &mut error {
            *reason = format!(
                "{reason}; see {}. If that shows a damaged database (bolt), rename {} and reboot: volumes \
                 stay, and tasks pull their images again. Keep the renamed directory in the data root until you \
                 have pulled the images of standalone containers and started them: they take their files from it",
                self.log.display(),
                self.log.with_file_name("containerd").display()
            );
        }
        error
    }

    /// Stops containerd and waits until it has ended.
    pub(super) async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.wait().await;
    }
}

/// Keeps containerd running until `stop`.
async fn supervise(
    paths: Paths,
    exits: Exits,
    first: Instance,
    status: Arc<Status>,
    stop: CancellationToken,
) {
    let Status { pid, ends } = &*status;
    let (mut running, mut pauses) = (Some(first), RESTART_PAUSES.build());
    loop {
        if let Some(Instance { mut process, saving_exits }) = running.take() {
            let started = Instant::now();
            pid.store(process.pid(), Ordering::Relaxed);
            tokio::select! {
                () = process.ended() => tracing::error!(pid = process.pid(), "containerd has ended"),
                never = saving_exits.then(|()| log::keep_bounded(&paths.log, LOG_CHECK)) => match never {},
                () = stop.cancelled() => {
                    process.stop(STOP_GRACE).await;
                    return pid.store(0, Ordering::Relaxed);
                }
            }
            pid.store(0, Ordering::Relaxed);
            if started.elapsed() > STABLE_UPTIME {
                pauses = RESTART_PAUSES.build();
            }
        }
        ends.fetch_add(1, Ordering::Relaxed);
        tokio::select! {
            () = backoff::sleep(&mut pauses) => {}
            () = stop.cancelled() => return,
        }
        match Instance::launch(&paths, &exits).await {
            Ok(instance) => running = Some(instance),
            Err(error) => tracing::error!(error = with_causes(&error), "cannot start containerd"),
        }
    }
}
