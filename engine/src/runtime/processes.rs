//! Kills all processes that a health check has started.
//!
//! The OCI runtime gives each process that it executes in a container a new session. All processes that this one starts
//! stay in the session, also when their parent has ended. Only daemons leave it, by creating their own.

use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The list of processes is read so many times at most, since a process may start another one before it is killed.
const ROUNDS: usize = 10;

/// Kills the processes in the session of `leader` that are in the control group of `container`. The process id may
/// belong to another process by now. Reads all of `/proc`, which takes milliseconds.
pub(super) fn kill_session(leader: u32, container: &str) {
    kill_all(container, |process| process.session == leader);
}

/// Kills a process in `container` whose id is unknown, because the OCI runtime was killed before it could report it.
/// `first` is the container's own process; the others have the same parent, the shim.
///
/// Also removes the file for the process id of `exec`. As long as that exists, the OCI runtime refuses to execute
/// another one.
pub(super) fn kill_unknown(first: u32, exec: &str, container: &str) {
    let Some(shim) = Process::read(first).map(|process| process.parent) else { return };
    kill_all(container, |process| process.parent == shim && process.pid != first);
    // The working directory of the shim is the container's bundle.
    let _ = fs::remove_file(format!("/proc/{shim}/cwd/.{exec}.pid"));
}

fn kill_all(container: &str, is_meant: impl Fn(&Process) -> bool) {
    for _ in 0..ROUNDS {
        let members = members(container, &is_meant);
        if members.is_empty() {
            return;
        }
        for process in members {
            // An error means that the process has ended.
            let _ = kill(Pid::from_raw(process.pid.cast_signed()), Signal::SIGKILL);
        }
    }
}

fn members(container: &str, is_meant: impl Fn(&Process) -> bool) -> Vec<Process> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let is_inside = |process: &Process| {
        let cgroup = fs::read_to_string(format!("/proc/{}/cgroup", process.pid)).unwrap_or_default();
        cgroup.split(['/', '\n']).any(|part| part == container)
    };
    pids.filter_map(Process::read).filter(|process| is_meant(process) && is_inside(process)).collect()
}

/// A running process.
#[derive(Debug, PartialEq)]
struct Process {
    pid: u32,
    parent: u32,
    session: u32,
}

impl Process {
    fn read(pid: u32) -> Option<Self> {
        Self::parse(pid, &fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    /// Parses `/proc/<pid>/stat`, see proc(5). The name in parentheses may contain any character.
    fn parse(pid: u32, stat: &str) -> Option<Self> {
        let (_, rest) = stat.rsplit_once(')')?;
        let fields: Vec<&str> = rest.split_whitespace().collect();
        let number = |at: usize| fields.get(at)?.parse().ok();
        let lives = !matches!(*fields.first()?, "Z" | "X");
        Some(Self { pid, parent: number(1)?, session: number(3)? }).filter(|_| lives)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_is_parsed_except_for_zombies() {
        let found = Process::parse(12, "12 (a) b) S 1 12 77 0 -1");
        assert_eq!(found, Some(Process { pid: 12, parent: 1, session: 77 }));
        assert_eq!(Process::parse(12, "12 (sh) Z 1 12 77 0 -1"), None);
        assert_eq!(Process::parse(12, ""), None);
        assert!(members("none", |_| true).is_empty());
    }
}
