//! Reports the progress of long work, and ends it early.

use std::time::Instant;

use crate::error::{Error, Result};

/// Both methods are called for each entry and each chunk of a file, so they must be cheap. To limit the rate,
/// sleep in `progress`.
pub trait Observer: Send + Sync {
    /// Nothing polls this while the stream blocks, so the caller must also make the stream fail.
    fn is_cancelled(&self) -> bool {
        false
    }

    fn progress(&self, _: Progress) {}
}

impl Observer for () {}

/// The state of the current pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Counts from 1. It is 0 while a copy is read to build its index.
    pub pass: u32,
    /// The bytes that the pass has to read. It grows until the pass has seen all entries.
    pub total_bytes: u64,
    pub read_bytes: u64,
    /// The contents that differed.
    pub sent_bytes: u64,
    pub entries: u64,
}

pub struct Meter<'a> {
    observer: &'a dyn Observer,
    deadline: Option<Instant>,
    pub progress: Progress,
}

impl<'a> Meter<'a> {
    pub fn new(observer: &'a dyn Observer) -> Self {
        Self { observer, deadline: None, progress: Progress::default() }
    }

    pub fn of_pass(mut self, pass: u32) -> Self {
        self.progress.pass = pass;
        self
    }

    pub fn until(self, deadline: Option<Instant>) -> Self {
        Self { deadline, ..self }
    }

    /// Reports the progress, and fails if the work must end.
    pub fn tick(&self) -> Result<()> {
        self.observer.progress(self.progress);
        if self.observer.is_cancelled() {
            return Err(Error::Cancelled);
        }
        if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(Error::Deadline);
        }
        Ok(())
    }
}
