//! Runs the fleet for the benchmarks `fleet` and `large_fleet`, and prints their tables for the manual.

use e2e::bench::{Table, figure, grouped};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use crate::fleet::{self, Measurement, Size};

/// With the C library's allocator, thousands of workers that reconnect spend half of their time in it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The open files that a manager or this process needs beside the connection of each worker.
const OTHER_FILES: usize = 512;
const TASKS_PER_NODE: usize = 100;
/// In the order in which they run.
const STEPS: [&str; 8] = [
    "join",
    "large-service",
    "small-services",
    "large-overlay",
    "published-port",
    "update",
    "nodes-die",
    "restart",
];

/// Measures one manager with each of these numbers of nodes.
pub fn compare_sizes(sizes: &[usize]) -> Result<(), String> {
    let mut runs = Vec::new();
    for &nodes in sizes {
        let tasks = nodes * TASKS_PER_NODE;
        runs.push((nodes, run(Size { managers: 1, nodes, tasks, parallelism: tasks / 4 }, &STEPS)?));
    }

    let table = Table::with_columns("step", &STEPS);
    for (nodes, steps) in runs {
        let row = |what: &str, unit: &str, value: fn(&Measurement) -> f64| {
            let cells = Vec::from_iter(steps.iter().map(|step| figure(value(step), unit)));
            table.row(&format!("{} nodes: {what}", grouped(nodes)), &cells);
        };
        row("duration", "s", |step| step.took.as_secs_f64());
        row("CPU time", "s", |step| step.cpu_seconds);
        row("peak memory", "MiB", |step| step.peak_mib as f64);
    }
    Ok(())
}

/// Runs the steps, and fails if one of them had a problem.
pub fn run(size: Size, steps: &[&str]) -> Result<Vec<Measurement>, String> {
    allow_open_files((size.nodes + OTHER_FILES) as u64)?;
    let measurements = fleet::run(size, steps);

    let failed = Vec::from_iter(measurements.iter().filter(|it| !it.problems.is_empty()).map(|it| it.step));
    if !failed.is_empty() {
        return Err(format!("these steps have failed: {}", failed.join(", ")));
    }
    Ok(measurements)
}

/// The managers inherit the limit.
fn allow_open_files(needed: u64) -> Result<(), String> {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard.max(needed), hard.max(needed)));
    raised.map_err(|error| format!("cannot allow {needed} open files: {error}; choose fewer NODES"))
}
