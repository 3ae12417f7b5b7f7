//! Measures and prints for the benchmarks: medians, CPU time, and a table with ratios.
//!
//! The modules below run the tools that measure, and the peers to compare with. With [`page`] and
//! [`setup`], `make bench` writes the results into the manual.

pub mod baseline;
pub mod etcd;
mod https;
pub mod iperf;
pub(crate) mod orchestrator;
pub mod page;
pub mod poll;
pub mod setup;
pub mod site;
mod table;
pub mod turns;
pub mod web;

use std::time::Instant;

pub use self::table::{Table, figure, figure_with_ratio, grouped};

/// The number of runs behind each median.
pub const RUNS: usize = 3;
/// The number of runs where Docker needs ten seconds or more for each.
pub const SLOW_RUNS: usize = 1;

/// Returns whether to also measure what the manual has no table for, as `make study` asks.
pub fn is_study() -> bool {
    std::env::args().any(|argument| argument == "--study")
}

pub fn median(mut figures: Vec<f64>) -> f64 {
    assert!(!figures.is_empty(), "no figures");
    figures.sort_by(f64::total_cmp);
    let middle = figures.len() / 2;
    if figures.len() % 2 == 1 { figures[middle] } else { (figures[middle - 1] + figures[middle]) / 2.0 }
}

/// Returns the seconds that `work` takes.
pub fn seconds(work: impl FnOnce()) -> f64 {
    let start = Instant::now();
    work();
    start.elapsed().as_secs_f64()
}

/// Returns the seconds that the machine's CPUs have been busy since boot, over all of them. That
/// includes short-lived child processes; the machine must be otherwise idle.
pub fn cpu_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let ticks = stat.lines().next().unwrap_or_default().split_whitespace().skip(1);
    let ticks: Vec<u64> = ticks.filter_map(|field| field.parse().ok()).collect();
    // user, nice, system, then idle and iowait, then irq and softirq; Linux shows 100 ticks a second.
    let busy: u64 =
        ticks.iter().enumerate().filter(|(at, _)| matches!(at, 0..=2 | 5..=6)).map(|(_, ticks)| ticks).sum();
    busy as f64 / 100.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_in_the_middle() {
        assert_eq!(median(vec![3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), 2.5);
    }
}
