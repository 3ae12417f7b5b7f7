//! Starts a containerd for this node, restarts it when it ends or its binary is replaced, and stops it at the end.
//!
//! containerd has its own process group and logs to a file, so it goes on when this process is killed. The next process
//! finds it by its pid file and adopts it. Containers belong to their shims, so they also go on without containerd.

mod binary;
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
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Config;
use super::exits::Exits;
use super::oci_runtime::version_text;
use crate::Error;
use crate::containerd::NAMESPACE;
use binary::Binary;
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
/// The binary is also checked before each start of a container. This check applies security fixes on an idle node.
const BINARY_CHECK: Duration = Duration::from_secs(60);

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

#[derive(Debug, Default)]
struct Status {
    /// 0 while containerd does not run.
    pid: AtomicU32,
    ends: AtomicU32,
    /// The binary that containerd runs, or the one that was last found unfit to replace it.
    settled: watch::Sender<Option<Binary>>,
    check_binary: Notify,
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.abandon.cancel();
    }
}

/// The files of this node's containerd.
#[derive(Debug, Clone)]
struct Paths {
    config: PathBuf,
    pidfile: PathBuf,
    socket: PathBuf,
    log: PathBuf,
    bundles: PathBuf,
}

/// A containerd, and the work that saves the exits which it would discard during its start.
struct Instance {
    process: Process,
    binary: Option<Binary>,
    saving_exits: BoxFuture<'static, ()>,
}

impl Instance {
    async fn launch(paths: &Paths, exits: &Exits) -> Result<Self, Error> {
        let binary = Binary::installed()
            .ok_or(Error::NotInstalled { program: "containerd", package: "containerd" })?;
        let saving_exits = exits.ask_shims(&paths.bundles, &paths.socket).await.boxed();
        Ok(Self { process: Process::launch(&binary.path, paths)?, binary: Some(binary), saving_exits })
    }

    /// A containerd whose binary was replaced meanwhile makes way at once, before anything talks to it.
    async fn adopt_or_launch(paths: &Paths, exits: &Exits) -> Result<Self, Error> {
        if let Some(process) = Process::adopt(paths)? {
            let binary = Binary::of_process(process.pid());
            if binary.is_some() || !can_take_over(Binary::installed().as_ref()).await {
                return Ok(Self { process, binary, saving_exits: async {}.boxed() });
            }
            process.stop(STOP_GRACE).await;
        }
        Self::launch(paths, exits).await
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
        let directory = directory(exec_root);
        let paths = Paths {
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
        let first = Instance::adopt_or_launch(&paths, &exits).await?;
        let status = Arc::new(Status { pid: first.process.pid().into(), ..Status::default() });
        status.settled.send_replace(first.binary.clone());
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

    /// If containerd's binary has been replaced, this waits until the new one is started, and returns true.
    pub(super) async fn catch_up(&self) -> bool {
        let mut settled = self.status.settled.subscribe();
        let is_settled =
            |binary: &Option<Binary>| Binary::installed().is_none_or(|installed| Some(installed) == *binary);
        if is_settled(&settled.borrow()) {
            return false;
        }

        self.status.check_binary.notify_one();
        timeout(2 * STOP_GRACE, settled.wait_for(is_settled)).await.is_ok()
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
    let Status { pid, ends, settled, .. } = &*status;
    let (mut running, mut pauses) = (Some(first), RESTART_PAUSES.build());
    loop {
        if let Some(Instance { mut process, binary, saving_exits }) = running.take() {
            let started = Instant::now();
            pid.store(process.pid(), Ordering::Relaxed);
            settled.send_replace(binary);
            tokio::select! {
                () = process.ended() => tracing::error!(pid = process.pid(), "containerd has ended"),
                never = saving_exits.then(|()| log::keep_bounded(&paths.log, LOG_CHECK)) => match never {},
                () = until_replaced(&status) => process.stop(STOP_GRACE).await,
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

/// Returns when another binary is installed that can take over.
async fn until_replaced(status: &Status) {
    loop {
        let _ = timeout(BINARY_CHECK, status.check_binary.notified()).await;
        let installed = Binary::installed();
        if installed == *status.settled.borrow() {
            continue;
        }

        if can_take_over(installed.as_ref()).await {
            return;
        }
        status.settled.send_replace(installed);
    }
}

/// A containerd that works is not given up for a binary that is missing, half written or for another system.
async fn can_take_over(binary: Option<&Binary>) -> bool {
    let Some(Binary { path, .. }) = binary else { return false };
    let version = version_text(path).await;

    if version.is_empty() {
        tracing::warn!(path = %path.display(), "containerd was replaced by a binary that does not run: keeping the old process");
    } else {
        tracing::info!(
            version = version.trim(),
            "containerd was replaced: restarting it, while containers keep running"
        );
    }
    !version.is_empty()
}
