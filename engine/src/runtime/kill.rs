//! Kills all processes that a health check has started.
//!
//! The OCI runtime gives each process that it executes in a container a new session. All processes that this one starts
//! stay in the session, also when their parent has ended. Only daemons leave it, by creating their own.

use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use procfs::process::{Process, Stat, all_processes};

/// The list of processes is read so many times at most, since a process may start another one before it is killed.
const ROUNDS: usize = 10;

/// Kills the processes in the session of `leader` that are in the cgroup of `container`. The process id may
/// belong to another process by now. Reads all of `/proc`, which takes milliseconds.
pub(super) fn kill_session(leader: u32, container: &str) {
    kill_all(container, |process| process.session == leader.cast_signed());
}

/// Kills a process in `container` whose id is unknown, because the OCI runtime was killed before it could report it.
/// `first` is the container's own process; the others have the same parent, the shim.
///
/// Also removes the file for the process id of `exec`. As long as that exists, the OCI runtime refuses to execute
/// another one.
pub(super) fn kill_unknown(first: u32, exec: &str, container: &str) {
    let first = first.cast_signed();
    let Ok(Stat { ppid: shim, .. }) = Process::new(first).and_then(|process| process.stat()) else { return };
    kill_all(container, |process| process.ppid == shim && process.pid != first);
    // The working directory of the shim is the container's bundle.
    let _ = fs::remove_file(format!("/proc/{shim}/cwd/.{exec}.pid"));
}

fn kill_all(container: &str, is_meant: impl Fn(&Stat) -> bool) {
    for _ in 0..ROUNDS {
        let members = members(container, &is_meant);
        if members.is_empty() {
            return;
        }
        for process in members {
            // An error means that the process has ended.
            let _ = kill(process, Signal::SIGKILL);
        }
    }
}

/// The living processes in the cgroup of `container` that are meant.
fn members(container: &str, is_meant: impl Fn(&Stat) -> bool) -> Vec<Pid> {
    let is_inside = |process: &Process| {
        let mut cgroups = process.cgroups().into_iter().flatten();
        cgroups.any(|cgroup| cgroup.pathname.split('/').any(|part| part == container))
    };
    let is_member = |process: &Process| {
        process.stat().is_ok_and(|stat| !matches!(stat.state, 'Z' | 'X') && is_meant(&stat))
            && is_inside(process)
    };
    let processes = all_processes().into_iter().flatten().flatten();
    processes.filter(is_member).map(|process| Pid::from_raw(process.pid)).collect()
}
