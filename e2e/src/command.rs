//! Runs commands with a time limit and keeps their output; starts and stops daemons.

use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{self, Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use serde_json::Value;

use crate::netns;

/// Long enough for every command that ends by itself, even on a loaded machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Clone)]
pub struct Output {
    pub command: String,
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
    pub took: Duration,
}

impl Output {
    pub fn succeeded(&self) -> bool {
        self.code == 0
    }

    /// Returns the standard output without the final newline.
    ///
    /// # Panics
    ///
    /// Panics if the command failed.
    #[track_caller]
    pub fn ok(self) -> String {
        assert!(self.succeeded(), "{self}");
        self.stdout.trim_end().to_owned()
    }

    /// Returns the one-line error with which the command refused to do its work.
    ///
    /// # Panics
    ///
    /// Panics if the command did anything else than a proper refusal: exit code 1, nothing on standard output
    /// and one line on standard error.
    #[track_caller]
    pub fn refused(self) -> String {
        assert!(self.code == 1, "expected exit code 1: {self}");
        assert!(self.stdout.trim().is_empty(), "expected no output beside the error: {self}");
        assert!(self.stderr.trim_end().lines().count() == 1, "expected one line of error: {self}");
        self.stderr.trim_end().to_owned()
    }

    /// Asserts that the command has succeeded, and that its standard output contains `part`.
    #[track_caller]
    pub fn prints(self, part: &str) {
        assert!(self.succeeded() && self.stdout.contains(part), "expected {part:?}: {self}");
    }

    /// Asserts that the command has failed, and that its standard error contains `reason`.
    #[track_caller]
    pub fn fails(self, reason: &str) {
        assert!(!self.succeeded() && self.stderr.contains(reason), "expected the error {reason:?}: {self}");
    }

    /// Returns the objects that `--format json` has printed, either as one array or one a line.
    ///
    /// # Panics
    ///
    /// Panics if the command has failed or printed anything else.
    #[track_caller]
    pub fn objects(self) -> Vec<Value> {
        assert!(self.succeeded(), "{self}");
        let values: Result<Vec<Value>, _> =
            serde_json::Deserializer::from_str(&self.stdout).into_iter().collect();
        let values = values.unwrap_or_else(|error| panic!("no JSON: {error}: {self}"));
        values
            .into_iter()
            .flat_map(|value| if let Value::Array(list) = value { list } else { vec![value] })
            .collect()
    }
}

impl std::fmt::Display for Output {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "`{}` exited with {} after {:?}", self.command, self.code, self.took)?;
        write!(f, "{}{}", self.stdout, self.stderr)
    }
}

/// Runs `program` and ends it after `bound`.
pub fn run_within(bound: Duration, program: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let shown = [&[program], arguments].concat().join(" ");

    let start = Instant::now();
    let (output, in_time) =
        complete(bound, &mut command).unwrap_or_else(|error| panic!("cannot run `{shown}`: {error}"));
    let code = output.status.code().unwrap_or(-1);
    let mut stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    if !in_time {
        stderr.push_str(&format!("(ended by the test bench after {bound:?})\n"));
    }

    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    Output { command: shown, code, stdout, stderr, took: start.elapsed() }
}

/// Runs a command, and kills it with all processes of its group after `bound`. Returns its output, and whether
/// it ended in time.
fn complete(bound: Duration, command: &mut Command) -> std::io::Result<(process::Output, bool)> {
    let child = command.process_group(0).spawn()?;
    let group = Pid::from_raw(child.id() as i32);
    let (ended, end) = mpsc::channel::<()>();
    std::thread::scope(|scope| {
        let watchdog = scope.spawn(move || {
            let in_time = end.recv_timeout(bound) != Err(RecvTimeoutError::Timeout);
            if !in_time {
                let _ = killpg(group, Signal::SIGKILL);
            }
            in_time
        });
        let output = child.wait_with_output();
        drop(ended);
        Ok((output?, watchdog.join().unwrap_or(false)))
    })
}

pub fn run(program: &str, arguments: &[&str]) -> Output {
    run_within(TIMEOUT, program, arguments)
}

/// Runs `program` in the network namespace at the path `netns` and waits for its end.
pub(crate) fn run_in_netns(netns: &str, program: &str, arguments: &[&str]) -> Output {
    let output = netns::run_in(netns, || run(program, arguments));
    Output { command: format!("nsenter --net={netns} {}", output.command), ..output }
}

/// Returns a command that runs `program` in the network namespace at the path `netns`.
///
/// It uses `nsenter` and not `ip netns exec`, because the latter mounts a new `/sys`, which hides the
/// cgroups.
pub(crate) fn netns_command(netns: &str, program: &str) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={netns}")).arg(program);
    command
}

/// Starts a daemon whose output is appended to the file `log`.
pub(crate) fn start_logged(command: &mut Command, log: &Path) -> Child {
    let file = File::options().create(true).append(true).open(log);
    let started = file.and_then(|file| {
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        command.spawn()
    });
    started.unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"))
}

/// A process that is killed when this is dropped.
#[derive(Debug)]
pub struct Background(pub(crate) Child);

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Sends `signal` and waits until the process has ended.
pub(crate) fn stop(process: &mut Child, signal: Signal) {
    let pid = Pid::from_raw(process.id() as i32);
    let ended = kill(pid, signal).map_err(std::io::Error::from).and_then(|()| process.wait());
    ended.unwrap_or_else(|error| panic!("cannot end process {pid}: {error}"));
}
