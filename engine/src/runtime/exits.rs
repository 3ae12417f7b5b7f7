//! Keeps the exits of containers that end while containerd does not run.
//!
//! From version 1.7 on, a containerd that starts removes each shim whose container has ended, and the exit code with it.
//! So the shims are asked first, and their answers are saved in the directories of the containers.
//!
//! Invariant: each shim has the request before containerd is launched, and keeps it until containerd has loaded the shims.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use backon::{BackoffBuilder, ExponentialBuilder};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use tokio::net::UnixStream;

use super::cgroup::Cgroups;
use super::shim_client::PendingWait;
use super::{Exit, files};
use crate::Error;
use crate::logs::{Logs, liveness, timestamp};

const FILE: &str = "exit.json";
/// The exit code of a process that SIGPIPE has ended.
const BROKEN_PIPE: u32 = 141;
/// The pauses between the checks whether containerd listens.
const CHECKS: ExponentialBuilder = backoff::between(Duration::from_millis(50), Duration::from_secs(1));

/// An exit as it is stored.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct RecordedExit {
    code: u32,
    oom: bool,
    #[serde(default)]
    lost_logger: bool,
    at: String,
}

impl From<&Exit> for RecordedExit {
    fn from(exit: &Exit) -> Self {
        Self { code: exit.code, oom: exit.oom, lost_logger: exit.lost_logger, at: timestamp::format(exit.at) }
    }
}

impl From<RecordedExit> for Exit {
    fn from(exit: RecordedExit) -> Self {
        let at = humantime::parse_rfc3339(&exit.at).unwrap_or(SystemTime::UNIX_EPOCH);
        Self { code: exit.code, oom: exit.oom, lost_logger: exit.lost_logger, at }
    }
}

#[derive(Debug, Clone)]
pub(super) struct Exits {
    /// The parent of the containers' directories.
    pub containers: PathBuf,
    pub cgroups: Cgroups,
}

impl Exits {
    /// Completes the exit that a shim reports. Call this while the container's cgroup exists.
    pub(super) fn observe(&self, id: &str, code: u32, at: Option<prost_types::Timestamp>) -> Exit {
        let at = at.and_then(|at| SystemTime::try_from(at).ok()).unwrap_or_else(SystemTime::now);
        // With exit code 0 the container has not ended for lack of memory, even if the kernel has killed a child
        // process.
        let oom = code != 0 && self.cgroups.oom_killed(id);

        // A container that obeys its stop signal has not completed its work.
        let lost_logger =
            liveness::was_killed(&Logs::new(self.containers.clone(), files::directory).directory(id));
        let code = if lost_logger && code == 0 { BROKEN_PIPE } else { code };
        Exit { code, oom, lost_logger, at }
    }

    /// Sends the requests to the shims in `bundles`. The returned future saves their answers until containerd listens on
    /// `socket`, which it does only after it has loaded the shims.
    pub(super) async fn ask_shims(&self, bundles: &Path, socket: &Path) -> impl Future<Output = ()> + use<> {
        let answers = FuturesUnordered::new();
        for bundle in std::fs::read_dir(bundles).into_iter().flatten().flatten() {
            let id = bundle.file_name().to_string_lossy().into_owned();
            match PendingWait::send(&bundle.path(), &id).await {
                Ok(wait) => answers.push(self.clone().save_answer(id, wait)),
                Err(error) => tracing::debug!(container = id, %error, "cannot reach a shim"),
            }
        }
        let socket = socket.to_owned();
        async move {
            tokio::select! {
                biased;
                () = answers.collect::<()>() => {}
                () = until_it_listens(&socket) => {}
            }
        }
    }

    async fn save_answer(self, id: String, wait: PendingWait) {
        let Ok(Some(answer)) = wait.answer().await else { return };
        let exit = RecordedExit::from(&self.observe(&id, answer.exit_status, answer.exited_at));
        let json = serde_json::to_vec(&exit).expect("an exit is plain JSON");
        if let Err(error) = std::fs::write(self.path(&id), json) {
            tracing::warn!(container = id, %error, "cannot save the exit of a container");
        }
    }

    pub(super) fn saved(&self, id: &str) -> Option<RecordedExit> {
        serde_json::from_slice(&std::fs::read(self.path(id)).ok()?).ok()
    }

    /// Call this before a container runs again.
    pub(super) fn forget(&self, id: &str) -> Result<(), Error> {
        let path = self.path(id);
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(Error::io("remove", path)(error))
            }
            _ => Ok(()),
        }
    }

    fn path(&self, id: &str) -> PathBuf {
        files::directory(&self.containers.join(id)).join(FILE)
    }
}

async fn until_it_listens(socket: &Path) {
    let mut pauses = CHECKS.build();
    while UnixStream::connect(socket).await.is_err() {
        backoff::sleep(&mut pauses).await;
    }
}
