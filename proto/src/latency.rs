//! The histogram of the time until a response begins.
//!
//! Invariant: the buckets never change, because managers add up the histograms of nodes of any release.

use crate::units;

/// The upper bounds of the buckets. One more bucket holds all slower responses.
#[rustfmt::skip]
pub const BOUNDS_US: [u64; 30] = [
    250, 500,
    1_000, 1_500, 2_500, 3_500, 5_000, 7_500,
    10_000, 15_000, 25_000, 35_000, 50_000, 75_000,
    100_000, 150_000, 250_000, 350_000, 500_000, 750_000,
    1_000_000, 1_500_000, 2_500_000, 3_500_000, 5_000_000, 7_500_000,
    10_000_000, 15_000_000, 30_000_000, 60_000_000,
];

pub const BUCKETS: usize = BOUNDS_US.len() + 1;

pub fn bucket(latency_us: u64) -> usize {
    BOUNDS_US.partition_point(|bound| *bound < latency_us)
}

/// The seconds within which a `share` of the responses began. Returns `None` for an empty histogram.
pub fn quantile(histogram: &[f32; BUCKETS], share: f32) -> Option<f32> {
    let mut rank = share * histogram.iter().sum::<f32>();
    if rank <= 0.0 {
        return None;
    }

    let mut lower = 0.0;
    for (&count, bound_us) in histogram.iter().zip(BOUNDS_US) {
        let upper = bound_us as f32 / 1e6;
        if rank <= count {
            return Some(lower + (upper - lower) * rank / count);
        }
        rank -= count;
        lower = upper;
    }
    Some(lower)
}

/// Formats a latency for people, as in `12ms`.
pub fn rounded(seconds: f32) -> String {
    if seconds < 1.0 { units::rounded(seconds * 1000.0) + "ms" } else { units::rounded(seconds) + "s" }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram(latencies_ms: impl IntoIterator<Item = u64>) -> [f32; BUCKETS] {
        let mut histogram = [0.0; BUCKETS];
        latencies_ms.into_iter().for_each(|latency| histogram[bucket(latency * 1000)] += 1.0);
        histogram
    }

    #[test]
    fn quantiles_are_interpolated_within_their_buckets() {
        let even = histogram(1..=1000);
        let found = [0.5, 0.95, 0.99].map(|share| rounded(quantile(&even, share).unwrap()));
        assert_eq!(found, ["500ms", "950ms", "990ms"]);
    }

    #[test]
    fn a_quantile_needs_responses_and_ends_at_the_last_bound() {
        assert_eq!(quantile(&histogram([]), 0.5), None);
        assert_eq!(quantile(&histogram([3_600_000]), 0.5), Some(60.0));
    }
}
