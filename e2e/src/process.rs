//! Finds, measures and kills the processes of a lab, through `/proc` and the cgroups.
//!
//! A lab cannot keep a list of its processes: `swarmd` starts containerd, which starts shims, and both
//! outlive `swarmd` by design. But all of them have the lab's folder in their command line, and containers
//! are in cgroups below the lab's name.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::wait::wait;

const CGROUPS: &str = "/sys/fs/cgroup";

/// Kills the processes that `find` returns until there are none, including any that they start meanwhile.
pub(crate) fn kill_all(what: &str, find: impl Fn() -> BTreeSet<i32>) {
    wait(&format!("the processes of {what} to end"), Duration::from_secs(20), || {
        let left = find();
        left.iter().for_each(|pid| sigkill(*pid));
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?} live on")) }
    });
}

fn sigkill(pid: i32) {
    // An error means that the process has ended by itself.
    let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
}

/// Returns the processes, other than this one, whose command line contains `text`.
pub(crate) fn with_command_line(text: &str) -> BTreeSet<i32> {
    let own = std::process::id() as i32;
    let pids = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    pids.filter(|pid| *pid != own && command_line(*pid).contains(text)).collect()
}

/// Returns the command line of a process. In the middle of an exec a process has none, neither the old nor
/// the new one, so this reads again until there is one. Otherwise the process would be missed.
fn command_line(pid: i32) -> String {
    let read = || read_at_once(&format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let mut line = read();
    let settled = Instant::now() + Duration::from_secs(1);
    while line.is_empty() && is_in_exec(pid) && Instant::now() < settled {
        std::thread::yield_now();
        line = read();
    }
    String::from_utf8_lossy(&line).replace('\0', " ")
}

/// Reads a file with one system call. `fs::read` reads in parts, and an exec between two of them would cut
/// the command line off.
fn read_at_once(path: &str) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; 64 << 10];
    let length = File::open(path)?.read(&mut bytes)?;
    bytes.truncate(length);
    Ok(bytes)
}

/// Returns whether a process without a command line may soon have one. Kernel threads and dead processes
/// never will.
fn is_in_exec(pid: i32) -> bool {
    const PF_KTHREAD: u32 = 0x0020_0000; // include/linux/sched.h
    let Some((state, flags)) = stat(pid, 0).zip(stat(pid, 6)) else { return false };
    !matches!(state.as_str(), "Z" | "X") && flags.parse().is_ok_and(|flags: u32| flags & PF_KTHREAD == 0)
}

/// Resumes the paused containers below the cgroup `name`. With version 1 of cgroups, SIGKILL does not end them.
pub(crate) fn thaw(name: &str) {
    for state in
        cgroups(name).into_iter().map(|folder| folder.join("freezer.state")).filter(|state| state.exists())
    {
        // An error means that the container has ended.
        let _ = fs::write(state, "THAWED");
    }
}

/// Returns the processes in the cgroup `name` and those below it, in every hierarchy.
pub(crate) fn in_cgroup(name: &str) -> BTreeSet<i32> {
    let lists = cgroups(name).into_iter().map(|folder| folder.join("cgroup.procs"));
    let lists = lists.filter_map(|list| fs::read_to_string(list).ok());
    lists.flat_map(|list| list.lines().filter_map(|pid| pid.parse().ok()).collect::<Vec<_>>()).collect()
}

/// Removes the cgroup `name` and those below it, and kills the processes that still join them.
pub(crate) fn remove_cgroups(name: &str) {
    wait(&format!("the cgroups of {name} to go"), Duration::from_secs(20), || {
        in_cgroup(name).iter().for_each(|pid| sigkill(*pid));
        let left = cgroups(name);
        for folder in left.iter().rev() {
            // A cgroup is busy until the kernel has reaped its last process; the next round tries again.
            let _ = fs::remove_dir(folder);
        }
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?} are left")) }
    });
}

/// Returns the folders of the cgroup `name` and those below it, parents first.
pub(crate) fn cgroups(name: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    walk(&Path::new(CGROUPS).join(name), &mut found);
    for hierarchy in folders(Path::new(CGROUPS)) {
        walk(&hierarchy.join(name), &mut found);
    }
    found
}

fn walk(folder: &Path, found: &mut Vec<PathBuf>) {
    if folder.is_dir() {
        found.push(folder.to_owned());
        folders(folder).iter().for_each(|below| walk(below, found));
    }
}

fn folders(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
        .collect()
}

/// Returns when the process started, in clock ticks since boot. It distinguishes a process from a later one
/// with the same id.
pub(crate) fn start_time(pid: i32) -> Option<u64> {
    stat(pid, 19)?.parse().ok()
}

/// Returns whether no thread of the process runs, or could be woken.
pub(crate) fn is_stopped(pid: i32) -> bool {
    let threads = folders(Path::new(&format!("/proc/{pid}/task")));
    let mut states = threads.iter().filter_map(|thread| stat(thread.file_name()?.to_str()?.parse().ok()?, 0));
    states.all(|state| state != "R" && state != "S")
}

/// Returns field `3 + index` of `/proc/<pid>/stat` (proc(5)). Fields are counted from the end of the
/// program's name, which may contain spaces and parentheses.
fn stat(pid: i32, index: usize) -> Option<String> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    Some(stat.rsplit_once(')')?.1.split_whitespace().nth(index)?.to_owned())
}

/// Returns the processes with the program name `program` whose command line contains `text`.
pub fn find_processes(program: &str, text: &str) -> Vec<i32> {
    let name = |pid: &i32| fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    with_command_line(text).into_iter().filter(|pid| name(pid).trim() == program).collect()
}

/// Returns the resident memory of a process in KiB.
pub fn resident_kib(pid: i32) -> Option<u64> {
    status(pid, "VmRSS:")
}

/// Returns the resident memory of a process in KiB, without mapped files such as its code.
pub fn anonymous_kib(pid: i32) -> Option<u64> {
    status(pid, "RssAnon:")
}

fn status(pid: i32, field: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(field))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Returns the largest resident memory of a process in KiB, since it started or since `reset_peak`.
pub fn peak_kib(pid: i32) -> Option<u64> {
    status(pid, "VmHWM:")
}

pub fn reset_peak(pid: i32) {
    // See proc(5). If this fails, `peak_kib` still returns the peak since the process started.
    let _ = fs::write(format!("/proc/{pid}/clear_refs"), "5");
}

/// Returns the CPU time of a process in ticks of 10 ms.
pub fn cpu_ticks(pid: i32) -> Option<u64> {
    let ticks = |index| stat(pid, index)?.parse::<u64>().ok();
    Some(ticks(11)? + ticks(12)?)
}

/// Like [`cpu_ticks`], with the time of the programs that the process has run to their end.
pub fn cpu_ticks_with_children(pid: i32) -> Option<u64> {
    (11..=14).map(|index| stat(pid, index)?.parse::<u64>().ok()).sum()
}

/// Returns the number of files and sockets that a process has open.
pub fn open_files(pid: i32) -> usize {
    fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::{command_line, with_command_line};

    /// From its exec on, a process must be found by every search. `spawn` can return before the exec; until
    /// then the child has the command line of this process.
    #[test]
    fn a_process_in_the_middle_of_an_exec_is_not_missed() {
        for round in 0..200 {
            let text = format!("e2e-exec-{}-{round};", std::process::id());
            let script = format!("exec sh -c 'read line; : {text}'; : {text}");
            let mut shell =
                Command::new("sh").args(["-c", &script]).stdin(std::process::Stdio::piped()).spawn().unwrap();
            while command_line(shell.id() as i32) == command_line(std::process::id() as i32) {
                std::thread::yield_now();
            }
            let missed = (0..3).filter(|_| !with_command_line(&text).contains(&(shell.id() as i32))).count();
            drop(shell.stdin.take());
            shell.wait().unwrap();
            assert_eq!(missed, 0, "in round {round}");
        }
    }
}
