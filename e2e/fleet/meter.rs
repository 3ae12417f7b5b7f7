//! Measures one step, and prints it as a row of a table.

use std::collections::HashSet;
use std::fmt;
use std::time::{Duration, Instant};

use e2e::{Host, cpu_ticks, peak_kib, reset_peak};

use super::steps::Step;
use super::worker::Counts;
use super::{Fleet, Size};

const MIN_FREE_KIB: u64 = 512 << 10;

pub struct Meter {
    began: Instant,
    /// The CPU time of each manager so far, with its pid.
    managers: Vec<(i32, f64)>,
    own_cpu_seconds: f64,
    received_bytes: u64,
    silent_workers: usize,
}

#[derive(Debug)]
pub struct Measurement {
    pub step: &'static str,
    pub counts: Counts,
    /// Lost sessions, lost nodes and surplus tasks that the step does not explain.
    pub problems: Vec<String>,
    pub took: Duration,
    /// The CPU time of the busiest manager, which is the leader in most steps.
    pub cpu_seconds: f64,
    /// The peak memory of the largest manager.
    pub peak_mib: u64,
    sent_mb: f64,
    own_cpu_seconds: f64,
}

impl Meter {
    pub fn start(fleet: &Fleet) -> Self {
        let pids = fleet.managers().iter().map(|manager| manager.pid()).inspect(|pid| reset_peak(*pid));
        Self {
            managers: pids.map(|pid| (pid, cpu_seconds(pid))).collect(),
            own_cpu_seconds: cpu_seconds(std::process::id() as i32),
            received_bytes: received_bytes(fleet),
            silent_workers: silent_workers(fleet),
            began: Instant::now(),
        }
    }

    /// `new_tasks` is the number that the step needs.
    pub fn stop(self, fleet: &Fleet, step: &Step, new_tasks: usize) -> Measurement {
        let (took, counts) = (self.began.elapsed(), fleet.take_counts());
        let pids = || fleet.managers().iter().map(|manager| manager.pid());
        // A manager that was restarted has a new pid.
        let earlier = |pid| self.managers.iter().find(|(old, _)| *old == pid).map_or(0.0, |(_, used)| *used);
        let mut problems = Vec::new();
        if counts.lost_sessions > 0 && !step.kills_managers {
            let errors = fleet.workers.iter().map(|(worker, _)| worker.state.lock().last_error.clone());
            let example = errors.max().unwrap_or_default();
            problems.push(format!("{} sessions were lost, for example: {example}", counts.lost_sessions));
        }
        let silent = silent_workers(fleet).saturating_sub(self.silent_workers);
        if silent > 0 {
            problems.push(format!("{silent} workers were declared down or disconnected"));
        }
        if counts.new_tasks > new_tasks {
            problems.push(format!("{} tasks were replaced by mistake", counts.new_tasks - new_tasks));
        }
        Measurement {
            step: step.name,
            counts,
            problems,
            took,
            cpu_seconds: pids().map(|pid| cpu_seconds(pid) - earlier(pid)).fold(0.0, f64::max),
            peak_mib: pids().filter_map(peak_kib).max().unwrap_or_default() >> 10,
            sent_mb: (received_bytes(fleet) - self.received_bytes) as f64 / 1e6,
            own_cpu_seconds: cpu_seconds(std::process::id() as i32) - self.own_cpu_seconds,
        }
    }
}

pub fn print_head(Size { managers, nodes, tasks, .. }: Size) {
    println!("\nmanagers: {managers}, simulated workers: {nodes}, tasks of the large service: {tasks}\n");
    println!(
        "| step           | new tasks |   time, s | CPU, s | peak, MiB | sent, MB | slowest heartbeat, ms | probe, ms | fleet's CPU, s |"
    );
    println!(
        "|----------------|----------:|----------:|-------:|----------:|---------:|----------------------:|----------:|---------------:|"
    );
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { step, counts, cpu_seconds, peak_mib, sent_mb, own_cpu_seconds, .. } = self;
        let (tasks, took, heartbeat) =
            (counts.new_tasks, self.took.as_secs_f64(), counts.slowest_heartbeat.as_millis());
        let probe = counts.slowest_probe.as_millis();
        write!(f, "| {step:<14} | {tasks:>9} | {took:>9.2} | {cpu_seconds:>6.2} | {peak_mib:>9} ")?;
        write!(f, "| {sent_mb:>8.1} | {heartbeat:>21} | {probe:>9} | {own_cpu_seconds:>14.2} |")?;
        self.problems.iter().try_for_each(|problem| write!(f, " {problem}."))
    }
}

/// Ends the run before the kernel would kill some process for its memory.
pub fn assert_free_memory() {
    let info = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let field = info.lines().find_map(|line| line.strip_prefix("MemAvailable:")?.split_whitespace().next());
    let free_kib = field.and_then(|kib| kib.parse().ok()).unwrap_or(u64::MAX);
    assert!(
        free_kib >= MIN_FREE_KIB,
        "this machine has too little memory for the fleet: choose a smaller one"
    );
}

/// Counts how often the managers have declared a worker that is alive down or disconnected.
fn silent_workers(fleet: &Fleet) -> usize {
    let logs = Vec::from_iter(fleet.managers().iter().map(Host::read_log));
    let lines = logs.iter().flat_map(|log| log.lines());
    let verdicts =
        lines.filter(|line| line.contains("a node was silent") || line.contains("a node is silent"));
    let alive: HashSet<String> =
        fleet.workers.iter().map(|(worker, _)| worker.state.lock().node.clone()).collect();
    verdicts
        .filter(|line| line.split([' ', '=']).any(|word| !word.is_empty() && alive.contains(word)))
        .count()
}

fn cpu_seconds(pid: i32) -> f64 {
    cpu_ticks(pid).unwrap_or_default() as f64 / 100.0
}

/// Returns the bytes that the workers' host has received, including the overhead of TLS and TCP.
fn received_bytes(fleet: &Fleet) -> u64 {
    let link = fleet.host().sh("ip -json -statistics link show eth0").objects().remove(0);
    link["stats64"]["rx"]["bytes"].as_u64().expect("ip shows the statistics of a device")
}
