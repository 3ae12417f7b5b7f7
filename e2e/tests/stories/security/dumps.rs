//! A daemon that crashes leaves no core dump.

use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;

use e2e::Lab;
use nix::sys::resource::{RLIM_INFINITY, Resource, setrlimit};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::services::start_service;

fn core_limit(pid: i32) -> String {
    let limits = fs::read_to_string(format!("/proc/{pid}/limits")).unwrap();
    limits.lines().find(|line| line.starts_with("Max core file size")).unwrap().to_owned()
}

/// The daemon's memory holds keys, which must not get into a file.
#[test]
fn a_crash_of_swarmd_leaves_no_core_dump() {
    setrlimit(Resource::RLIMIT_CORE, RLIM_INFINITY, RLIM_INFINITY).unwrap();
    let lab = Lab::swarm("no core dump of swarmd", 1, 0);
    let h1 = lab.host(1);
    let other = Command::new("sh").args(["-c", "kill -ABRT $$"]).current_dir(lab.folder()).status().unwrap();
    assert!(other.core_dumped(), "any other program leaves a core here: {other}");

    let task = start_service(&lab, "web", 1, "$IMG").remove(0);
    let task = lab.enter(&task).pid;
    assert_eq!(
        core_limit(task),
        core_limit(h1.pid()),
        "tasks inherit the core limit but not the protection of the daemon"
    );
    kill(Pid::from_raw(h1.pid()), Signal::SIGABRT).unwrap();
    let ended = h1.wait_exit();
    assert_eq!((ended.signal(), ended.core_dumped()), (Some(Signal::SIGABRT as i32), false), "{ended}");
    h1.start();
    h1.wait_running("web", 1);
    assert!(e2e::resident_kib(task).is_some());
}
