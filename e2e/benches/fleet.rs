//! Measures managers with a fleet of simulated workers. `make fleet` sets the environment variables.

#[path = "../fleet/mod.rs"]
mod fleet;

use std::ops::RangeInclusive;
use std::process::ExitCode;

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// With the C library's allocator, thousands of workers that reconnect spend half of their time in it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The open files that a manager or this process needs beside the connection of each worker.
const OTHER_FILES: usize = 512;

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("fleet: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(), String> {
    let tasks = number("TASKS", 10_000, 10..=1_000_000)?;
    let size = fleet::Size {
        managers: number("MANAGERS", 1, 1..=7)? as u8,
        nodes: number("NODES", 100, 2..=100_000)?,
        tasks,
        parallelism: number("PARALLELISM", tasks / 4, 1..=tasks)?,
    };
    allow_open_files((size.nodes + OTHER_FILES) as u64)?;
    let steps = setting("STEPS").unwrap_or_default();
    let steps = Vec::from_iter(steps.split([',', ' ']).filter(|name| !name.is_empty()));
    let measurements = fleet::run(size, &steps);
    let failed = Vec::from_iter(measurements.iter().filter(|it| !it.problems.is_empty()).map(|it| it.step));
    if failed.is_empty() { Ok(()) } else { Err(format!("these steps have failed: {}", failed.join(", "))) }
}

fn setting(name: &str) -> Option<String> {
    std::env::var(format!("SWARMD_FLEET_{name}")).ok().filter(|value| !value.is_empty())
}

fn number(name: &str, default: usize, allowed: RangeInclusive<usize>) -> Result<usize, String> {
    let Some(text) = setting(name) else { return Ok(default) };
    let number = text.parse().ok().filter(|number| allowed.contains(number));
    number.ok_or_else(|| {
        format!("{name}={text}: a number from {} to {} is needed", allowed.start(), allowed.end())
    })
}

/// The managers inherit the limit.
fn allow_open_files(needed: u64) -> Result<(), String> {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard.max(needed), hard.max(needed)));
    raised.map_err(|error| format!("cannot allow {needed} open files: {error}; choose fewer NODES"))
}
