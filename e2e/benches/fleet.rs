//! Measures managers with a fleet of simulated workers.

#[path = "../fleet/mod.rs"]
mod fleet;
#[path = "fleet/summary.rs"]
mod summary;

use std::ops::RangeInclusive;
use std::process::ExitCode;

use e2e::bench::is_study;

fn main() -> ExitCode {
    let outcome = if is_study() { study() } else { summary::compare_sizes(&[100, 1_000]) };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("fleet: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs one fleet, whose size and steps `make fleet` passes in environment variables.
fn study() -> Result<(), String> {
    let tasks = number("TASKS", 10_000, 10..=1_000_000)?;
    let size = fleet::Size {
        managers: number("MANAGERS", 1, 1..=7)? as u8,
        nodes: number("NODES", 100, 2..=100_000)?,
        tasks,
        parallelism: number("PARALLELISM", tasks / 4, 1..=tasks)?,
    };

    let steps = setting("STEPS").unwrap_or_default();
    let steps = Vec::from_iter(steps.split([',', ' ']).filter(|name| !name.is_empty()));
    summary::run(size, &steps).map(drop)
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
