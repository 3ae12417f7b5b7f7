//! Freezes containers for a limited time, through their cgroups.
//!
//! containerd is not involved, so thawing needs neither it nor swarmd. The caller holds a barrier meanwhile.
//!
//! Invariant: a container is frozen only while a watchdog runs, and a mark tells the next start about it.

mod control;
pub(crate) mod watchdog;

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use super::Config;
use super::cgroup::Cgroups;
use control::{Control, State};
use watchdog::Watchdog;

/// The directory in the exec root with an empty file for each frozen container.
const MARKS: &str = "frozen";
const POLL_INTERVAL: Duration = Duration::from_millis(1);

pub struct Freezer {
    config: Arc<Config>,
    cgroups: Cgroups,
    /// One freeze runs at a time, since two groups may share a container, and would compete for the disk.
    lock: Mutex<()>,
}

/// Dropping it thaws the containers.
pub(crate) struct Frozen<'a> {
    since: Instant,
    limit: Duration,
    controls: Vec<Control>,
    marks: Vec<PathBuf>,
    watchdog: Watchdog,
    _lock: MutexGuard<'a, ()>,
}

impl Freezer {
    /// Thaws the containers that an earlier process has left frozen.
    pub(super) fn open(config: Arc<Config>, cgroups: Cgroups) -> Self {
        for mark in fs::read_dir(config.exec_root.join(MARKS)).into_iter().flatten().flatten() {
            if let Some(file) = cgroups.freezer_file(&mark.file_name().to_string_lossy()) {
                Control(file).thaw();
            }
            let _ = fs::remove_file(mark.path());
        }
        Self { config, cgroups, lock: Mutex::default() }
    }

    /// Blocks until the containers are frozen. One that is paused already stays paused afterwards.
    pub(crate) fn freeze(&self, containers: &[&str], limit: Duration) -> io::Result<Frozen<'_>> {
        let lock = self.lock.lock();
        let directory = self.config.exec_root.join(MARKS);
        fs::create_dir_all(&directory)?;

        let mut controls = Vec::new();
        let mut marks = Vec::new();
        for id in containers {
            let control = self.control(id)?;
            match control.state()? {
                State::Running => {
                    controls.push(control);
                    marks.push(directory.join(id));
                }
                State::Frozen => {}
                State::Gone => return Err(io::Error::other(format!("container {id:.12} has no cgroup"))),
            }
        }

        let watchdog = self.start_watchdog(&controls, limit)?;
        let frozen = Frozen { since: Instant::now(), limit, controls, marks, watchdog, _lock: lock };
        frozen.marks.iter().try_for_each(|mark| fs::write(mark, ""))?;
        frozen.freeze_all()?;
        Ok(frozen)
    }

    fn control(&self, id: &str) -> io::Result<Control> {
        let file = self.cgroups.freezer_file(id);
        file.map(Control).ok_or_else(|| io::Error::other("the freezer cgroup is not mounted"))
    }

    fn start_watchdog(&self, controls: &[Control], limit: Duration) -> io::Result<Watchdog> {
        let watchdog = Watchdog::start(&self.config.logger, controls, limit)?;
        // Beside containerd, it is safe from whatever systemd does to all processes of swarmd's unit.
        if let Some(group) = &self.config.containerd_cgroup
            && let Err(error) = self.cgroups.move_process(watchdog.pid(), group)
        {
            tracing::debug!(%error, "the watchdog of a freeze stays in swarmd's cgroup");
        }
        Ok(watchdog)
    }
}

impl Frozen<'_> {
    pub fn deadline(&self) -> Instant {
        self.since + self.limit
    }

    /// Returns the length of the pause, or `None` if somebody else has ended it early.
    pub fn thaw(mut self) -> Option<Duration> {
        let is_still = |control: &Control| control.state().is_ok_and(|state| state != State::Running);
        let has_held = self.controls.iter().all(is_still) && self.watchdog.is_waiting();
        has_held.then(|| self.since.elapsed())
    }

    fn freeze_all(&self) -> io::Result<()> {
        while Instant::now() < self.deadline() {
            let mut is_complete = true;
            for control in &self.controls {
                // Version 1 may miss a process that forks, so the request is repeated.
                control.request_freeze()?;
                is_complete &= control.state()? != State::Running;
            }
            if is_complete {
                return Ok(());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(io::ErrorKind::TimedOut.into())
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        self.controls.iter().for_each(Control::thaw);
        for mark in &self.marks {
            let _ = fs::remove_file(mark);
        }
    }
}
