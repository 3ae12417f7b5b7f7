//! Measures a manager with 10,000 simulated workers and a million tasks.

#[path = "../fleet/mod.rs"]
mod fleet;
#[path = "fleet/summary.rs"]
mod summary;

fn main() -> Result<(), String> {
    summary::compare_sizes(&[10_000])
}
