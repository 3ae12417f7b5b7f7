//! A containerd process that this or an earlier swarmd has started.
//!
//! A pidfd reports its end and sends signals. So another process that gets the same id later is never mistaken for it.

use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Signal, pidfd_send_signal};
use tokio::io::unix::AsyncFd;

use super::{Paths, log};
use crate::program::search_path;
use crate::{Error, pidfd};

#[derive(Debug)]
pub(super) struct Process {
    pid: u32,
    handle: AsyncFd<OwnedFd>,
    /// The child to reap. `None` if an earlier swarmd has started it.
    child: Option<Child>,
}

impl Process {
    pub(super) fn launch(binary: &Path, paths: &Paths) -> Result<Self, Error> {
        let log = log::open(&paths.log)?;
        let stderr = log.try_clone().map_err(Error::io("open", &paths.log))?;
        let child = Command::new(binary)
            .arg("--config")
            .arg(&paths.config)
            .args(["--log-level", "warn"])
            .env("PATH", search_path())
            // containerd and runc would report to systemd in the name of swarmd.
            .env_remove("NOTIFY_SOCKET")
            // crun would pass this many descriptors on to each container.
            .env_remove("LISTEN_FDS")
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(stderr)
            // An interrupt from the terminal of swarmd does not reach containerd.
            .process_group(0)
            .spawn()
            .map_err(Error::io("start", binary))?;
        let pid = child.id();
        let process =
            Self { pid, handle: pidfd::open(pid).map_err(Error::io("watch", binary))?, child: Some(child) };
        let started = start_time(pid).unwrap_or_default();
        std::fs::write(&paths.pidfile, format!("{pid} {started}\n"))
            .map_err(Error::io("write", &paths.pidfile))?;
        tracing::info!(pid, "started containerd");
        Ok(process)
    }

    /// The process of the pid file, if it still runs.
    pub(super) fn adopt(paths: &Paths) -> Result<Option<Self>, Error> {
        let Ok(text) = std::fs::read(&paths.pidfile) else { return Ok(None) };
        let Some((pid, started)) = parse_pidfile(&text).or_else(|| search(paths)) else {
            return Ok(None);
        };

        // The pidfd is opened first, so that the following checks concern the process that it refers to.
        let Ok(handle) = pidfd::open(pid) else {
            return Ok(None);
        };
        if start_time(pid) != Some(started) || !runs_with(pid, &paths.config) {
            return Ok(None);
        }
        tracing::info!(pid, "adopted a running containerd");
        Ok(Some(Self { pid, handle, child: None }))
    }

    pub(super) fn pid(&self) -> u32 {
        self.pid
    }

    pub(super) async fn ended(&mut self) {
        // A pidfd becomes readable when the process ends, and reading its readiness does not fail.
        let _ = self.handle.readable().await;
        if let Some(child) = &mut self.child {
            let _ = child.wait();
        }
    }

    /// Sends SIGTERM, and kills the process after `grace`.
    pub(super) async fn stop(mut self, grace: Duration) {
        let _ = pidfd_send_signal(self.handle.get_ref(), Signal::TERM);
        if tokio::time::timeout(grace, self.ended()).await.is_err() {
            tracing::warn!(pid = self.pid, "killing containerd, which did not stop in time");
            let _ = pidfd_send_signal(self.handle.get_ref(), Signal::KILL);
            self.ended().await;
        }
    }
}

/// Returns the process id and the start time.
fn parse_pidfile(text: &[u8]) -> Option<(u32, u64)> {
    let (pid, started) = str::from_utf8(text).ok()?.strip_suffix('\n')?.split_once(' ')?;
    Some((pid.parse().ok()?, started.parse().ok()?))
}

/// Stands in for a damaged pid file. A second containerd would wait forever for the database of the first.
fn search(paths: &Paths) -> Option<(u32, u64)> {
    let processes = procfs::process::all_processes().ok()?.flatten().flat_map(|process| process.stat());
    let mut daemons = processes.filter(|stat| stat.comm == "containerd");
    let own = daemons.find(|stat| runs_with(stat.pid.cast_unsigned(), &paths.config))?;
    Some((own.pid.cast_unsigned(), own.starttime))
}

/// The start time of a process, in clock ticks since boot.
fn start_time(pid: u32) -> Option<u64> {
    Some(procfs::process::Process::new(pid.cast_signed()).ok()?.stat().ok()?.starttime)
}

fn runs_with(pid: u32, config: &Path) -> bool {
    let arguments = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    arguments.split(|byte| *byte == 0).any(|argument| argument == config.as_os_str().as_encoded_bytes())
}
