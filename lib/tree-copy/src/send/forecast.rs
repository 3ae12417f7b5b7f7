//! Predicts how long the last pass takes, from a survey and the speed of earlier passes.

use std::time::Duration;

use super::survey::{MIN_CLONE_BYTES, Totals};

/// The speed of reading until it has been measured, and of writing the spool.
const ASSUMED_BYTES_PER_SECOND: f64 = 500e6;
const CLONED_BYTES_PER_SECOND: f64 = 20e9;
const SECONDS_PER_OPEN: f64 = 20e-6;
const SECONDS_PER_CLONE: f64 = 200e-6;
const SECONDS_PER_RECORD: f64 = 1e-6;

/// A smaller sample says more about the scheduler than about the disk.
const MIN_SAMPLE_BYTES: u64 = 16 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Prediction {
    pub duration: Duration,
    /// The entries that the pass has to visit.
    pub entries: u64,
    /// The size of the files that may have changed.
    pub read_bytes: u64,
    /// All trees are on a file system with reflinks.
    pub reflinks: bool,
}

/// The time that a pass has spent on reading and hashing.
#[derive(Clone, Copy, Default)]
pub struct Sample {
    pub bytes: u64,
    pub took: Duration,
}

pub struct Forecast {
    pub reflinks: bool,
    bytes_per_second: f64,
}

impl Forecast {
    pub fn new(reflinks: bool) -> Self {
        Self { reflinks, bytes_per_second: ASSUMED_BYTES_PER_SECOND }
    }

    pub fn learn(&mut self, sample: Sample) {
        if sample.bytes >= MIN_SAMPLE_BYTES {
            self.bytes_per_second = sample.bytes as f64 / sample.took.as_secs_f64();
        }
    }

    pub fn favours_clones(&self, totals: &Totals) -> bool {
        self.reflinks && totals.unread.bytes >= totals.unread.entries * MIN_CLONE_BYTES
    }

    /// The time that a capture takes after its survey.
    pub fn duration(&self, totals: &Totals) -> Duration {
        let files = totals.unread.entries as f64;
        let bytes = totals.unread.bytes as f64;
        if self.favours_clones(totals) {
            return Duration::from_secs_f64(files * SECONDS_PER_CLONE + bytes / CLONED_BYTES_PER_SECOND);
        }

        let reading = files * SECONDS_PER_OPEN + bytes / self.bytes_per_second;
        let spooling = totals.growth as f64 / ASSUMED_BYTES_PER_SECOND;
        let indexing = totals.tree.entries as f64 * SECONDS_PER_RECORD;
        Duration::from_secs_f64(reading + spooling + indexing)
    }
}
