//! Runs commands in the container of a running task, as `docker exec` does, through its process id.

use std::time::Duration;

use serde_json::Value;

use crate::command::{self, Output, run_in_netns, run_within};
use crate::host::Host;
use crate::{netns, process};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TaskProcess {
    pub pid: i32,
}

impl Host {
    /// Returns whether the task is one of this host's.
    pub fn runs(&self, task: TaskProcess) -> bool {
        process::in_cgroup(&self.cgroup()).contains(&task.pid)
    }
}

impl TaskProcess {
    /// # Panics
    ///
    /// Panics if the task has no process.
    #[track_caller]
    pub(crate) fn of(manager: &Host, task: &str) -> Self {
        let shown = manager.inspect("task", task);
        let pid = shown.pointer("/Status/ContainerStatus/PID").and_then(Value::as_i64).unwrap_or_default();
        assert!(pid > 0, "task {task} has no process: {shown:#}");
        Self { pid: pid as i32 }
    }

    /// Returns the path of the task's network namespace.
    pub fn netns(self) -> String {
        format!("/proc/{}/ns/net", self.pid)
    }

    /// Runs `work` on a thread in the task's network namespace.
    ///
    /// # Panics
    ///
    /// Panics if the namespace cannot be entered.
    pub fn in_netns<T: Send>(self, work: impl FnOnce() -> T + Send) -> T {
        netns::run_in(&self.netns(), work)
    }

    /// Runs a program of the machine in the task's network namespace.
    pub fn net(self, program: &str, arguments: &[&str]) -> Output {
        run_in_netns(&self.netns(), program, arguments)
    }

    /// Returns the number of answers to pings that the task has received. It includes those to its node's probes.
    pub fn echo_replies(self) -> u64 {
        let counters = self.net("nstat", &["-asz", "IcmpInEchoReps"]).ok();
        let count = counters.split_whitespace().find_map(|word| word.parse().ok());
        count.unwrap_or_else(|| panic!("no count in {counters:?}"))
    }

    /// Runs a script with the image's shell inside the container.
    pub fn sh(self, script: &str) -> Output {
        self.sh_within(command::TIMEOUT, script)
    }

    fn sh_within(self, bound: Duration, script: &str) -> Output {
        let target = self.pid.to_string();
        let namespaces = ["--target", &target, "--mount", "--uts", "--ipc", "--net", "--pid"];
        run_within(bound, "nsenter", &[&namespaces[..], &["--", "/bin/sh", "-ec", script]].concat())
    }

    /// Returns whether `address` answers one ping within a second.
    pub fn reaches(self, address: impl std::fmt::Display) -> bool {
        self.net("ping", &["-n", "-c1", "-W1", &address.to_string()]).succeeded()
    }

    /// Requests the page of the web server at `address` from inside the container, for at most five seconds.
    pub fn get(self, address: impl std::fmt::Display) -> Output {
        // The time limit is not wget's own `-T`, which crashes in Debian's static busybox.
        self.sh_within(Duration::from_secs(5), &format!("wget -qO- http://{address}/"))
    }
}
