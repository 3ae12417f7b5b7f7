//! Kills shims that containerd has lost: processes of containers for which it has no task.
//!
//! containerd loses a shim if a request to create or delete a task is interrupted at the wrong moment, because swarmd
//! or containerd itself was killed. It may even continue with such a request, and create a task for a container that is
//! removed meanwhile. Then only the command line of the process shows its container and its containerd.
//!
//! A shim that is killed does not take its call of the OCI runtime with it. That call may create the container after containerd
//! has cleaned up, and then only the runtime's state directory shows the container. Or it creates mount points in the bundle, which
//! containerd then refuses to remove.
//!
//! A search for all three takes milliseconds. It runs at the start, when a task is missing that this node has not removed, and once
//! more some time later, since an interrupted request may still be in progress.
//!
//! Invariant: the shim of a container that this process is starting is never killed.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use containerd_api::tasks::GetRequest;
use lock_map::{KeyGuard, KeyedLocks};
use nix::errno::Errno;
use nix::mount::{MntFlags, umount2};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;
use proto::with_causes;
use tokio::process::Command;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::containerd::{Client, NAMESPACE, failed, or_absent};
use crate::runtime::cgroup::Cgroups;
use crate::runtime::{Config, supervisor};
use crate::{Error, program};

const PROGRAM: &str = "containerd-shim-runc-v2";

/// After this time containerd has finished all interrupted requests.
const RESCAN_DELAY: Duration = Duration::from_secs(10);

pub(super) struct Shims {
    reaper: Arc<ShimReaper>,
    /// Containers whose last start has lost its connection to containerd.
    interrupted: Mutex<HashSet<String>>,
    rescan: Arc<Notify>,
    stop: CancellationToken,
    tasks: TaskTracker,
}

/// Finds and kills the shims that have no task.
struct ShimReaper {
    client: Client,
    /// The socket of the containerd to which the shims belong.
    socket: PathBuf,
    runc: PathBuf,
    runc_root: PathBuf,
    /// The directory of the containers' bundles. `None`: containerd was started by the operator.
    bundles: Option<PathBuf>,
    cgroups: Cgroups,
    /// Held while a container is started, or examined by the search.
    locks: KeyedLocks,
}

impl Shims {
    /// Starts the search. `config` must be complete.
    pub(super) async fn open(
        client: Client,
        socket: PathBuf,
        config: &Config,
        cgroups: Cgroups,
    ) -> Result<Self, Error> {
        let reaper = Arc::new(ShimReaper {
            client,
            socket,
            runc: config.runtime_binary.clone().expect("it was settled at the start"),
            runc_root: config.runc_root().join(NAMESPACE),
            bundles: config.containerd.is_none().then(|| supervisor::bundles_directory(&config.exec_root)),
            cgroups,
            locks: KeyedLocks::default(),
        });
        reaper.kill_all().await?;
        let (rescan, stop, tasks) = (Arc::new(Notify::new()), CancellationToken::new(), TaskTracker::new());
        // An earlier process may have been killed during a request.
        rescan.notify_one();
        let searching = search_again(Arc::clone(&reaper), Arc::clone(&rescan));
        tasks.spawn(stop.clone().run_until_cancelled_owned(searching));
        tasks.close();
        Ok(Self { reaper, interrupted: Mutex::default(), rescan, stop, tasks })
    }

    pub(super) async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.wait().await;
    }

    /// Protects the shim of a container as long as the returned value exists.
    pub(super) async fn starting(&self, id: &str) -> KeyGuard {
        self.reaper.locks.lock(id).await
    }

    pub(super) fn set_interrupted(&self, id: &str, is_interrupted: bool) {
        let mut interrupted = self.interrupted.lock();
        match is_interrupted {
            true => interrupted.insert(id.to_owned()),
            false => interrupted.remove(id),
        };
    }

    pub(super) fn is_interrupted(&self, id: &str) -> bool {
        self.interrupted.lock().contains(id)
    }

    /// Kills the shim of a container that has no task, and removes what the OCI runtime has of the container.
    pub(super) async fn kill_lost(&self, id: &str) {
        self.reaper.end(id, running(&self.reaper.socket).remove(id)).await;
        self.search_later();
    }

    pub(super) fn search_later(&self) {
        self.rescan.notify_one();
    }
}

/// Stops the search.
impl Drop for Shims {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

async fn search_again(reaper: Arc<ShimReaper>, rescan: Arc<Notify>) {
    loop {
        rescan.notified().await;
        tokio::time::sleep(RESCAN_DELAY).await;
        if let Err(error) = reaper.kill_all().await {
            tracing::warn!(error = with_causes(&error), "cannot search for shims that containerd has lost");
        }
    }
}

impl ShimReaper {
    /// Removes the shims, the runtime's containers and the bundles that have no task.
    async fn kill_all(&self) -> Result<(), Error> {
        let shims = running(&self.socket);
        let ids: HashSet<String> = shims.keys().cloned().chain(self.with_directories()).collect();
        for id in ids {
            let Some(_not_starting) = self.locks.try_lock(&id) else { continue };
            if !self.has_task(&id).await? {
                self.end(&id, shims.get(&id).copied()).await;
            }
        }
        Ok(())
    }

    /// The directories that contain one for each container: the runtime's state and the bundles.
    fn parents(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.runc_root).chain(&self.bundles)
    }

    /// The containers that have a state directory or a bundle. Names with a dot belong to crun and containerd themselves.
    fn with_directories(&self) -> impl Iterator<Item = String> {
        let entries = self.parents().flat_map(std::fs::read_dir).flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).filter(|id| !id.starts_with('.'))
    }

    /// Also false if there is no container, since containerd does not return its task then.
    async fn has_task(&self, id: &str) -> Result<bool, Error> {
        let request = GetRequest { container_id: id.to_owned(), ..GetRequest::default() };
        let found = or_absent(self.client.tasks().get(request).await);
        found.map(|found| found.is_some()).map_err(failed("find a task"))
    }

    async fn end(&self, id: &str, shim: Option<Pid>) {
        if let Some(pid) = shim {
            tracing::warn!(container = id, %pid, "killing a shim that containerd has lost");
            match kill(pid, Signal::SIGKILL) {
                Ok(()) | Err(Errno::ESRCH) => {}
                Err(error) => tracing::error!(container = id, %pid, %error, "cannot kill the shim"),
            }
        }
        if shim.is_some() || self.parents().any(|parent| parent.join(id).exists()) {
            self.remove_remains(id).await;
        }
    }

    async fn remove_remains(&self, id: &str) {
        let mut runc = Command::new(program::locate(&self.runc));
        runc.arg("--root").arg(&self.runc_root).args(["delete", "--force", id]);
        match runc.output().await {
            Ok(output) if output.status.success() => {}
            Ok(output) => {
                let error = String::from_utf8_lossy(&output.stderr);
                tracing::error!(container = id, %error, "cannot remove the container of the shim");
            }
            Err(error) => tracing::error!(container = id, %error, "cannot execute runc"),
        }
        if let Err(error) = self.cgroups.remove(id).await {
            tracing::error!(container = id, error = with_causes(&error), "cannot remove the shim's cgroup");
        }
        // The runtime refuses to delete a container whose state it has written only in part.
        let _ = tokio::fs::remove_dir_all(self.runc_root.join(id)).await;
        if let Some(bundles) = &self.bundles {
            let bundle = bundles.join(id);
            // Usually there is no mount: containerd has removed it with the task.
            let _ = umount2(&bundle.join("rootfs"), MntFlags::MNT_DETACH);
            let _ = tokio::fs::remove_dir_all(bundle).await;
        }
    }
}

/// The shims of the containerd at `socket`, by their container.
fn running(socket: &Path) -> HashMap<String, Pid> {
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let shim = |pid: i32| {
        // The process may have ended meanwhile.
        let command = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        container(&command, socket).map(|id| (id, Pid::from_raw(pid)))
    };
    pids.filter_map(shim).collect()
}

/// The container of the shim with this command line. Each word ends with a zero byte.
fn container(command: &[u8], socket: &Path) -> Option<String> {
    let mut words = command.split(|byte| *byte == 0).map(|word| OsString::from_vec(word.to_vec()));
    if Path::new(&words.next()?).file_name()? != PROGRAM {
        return None;
    }
    let words: Vec<_> = words.collect();
    let option = |name: &str| words.iter().skip_while(|word| *word != name).nth(1);
    let ours = option("-namespace")? == NAMESPACE && Path::new(option("-address")?) == socket;
    // The short-lived processes that start or delete a shim have one of these words in their command line.
    let serves = !words.iter().any(|word| word == "start" || word == "delete");
    (ours && serves).then(|| option("-id")?.to_str().map(str::to_owned)).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shim_is_recognised_by_its_command_line() {
        let of = |command: &str| container(command.replace(' ', "\0").as_bytes(), Path::new("/run/c.sock"));
        let shim = "/usr/bin/containerd-shim-runc-v2 -namespace swarm -id t1 -address /run/c.sock";
        assert_eq!(of(&format!("{shim} ")).as_deref(), Some("t1"));
        assert_eq!(of(&format!("{shim} start ")), None, "this one is about to start another");
        assert_eq!(of(&shim.replace("swarm", "moby")), None);
        assert_eq!(of(&shim.replace("c.sock", "other.sock")), None);
        assert_eq!(of("/bin/sleep -namespace swarm -id t1 -address /run/c.sock"), None);
        assert_eq!(of(""), None);
    }
}
