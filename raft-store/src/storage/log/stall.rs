//! Tells whether the log's writer is stuck in a write.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Less than the time limit of a proposal, so that the first one to fail can name the cause.
const LIMIT: Duration = Duration::from_secs(8);

/// Cheap to clone; all clones watch the same writer.
#[derive(Clone, Default)]
pub(super) struct StallDetector {
    writing_since: Arc<Mutex<Option<Instant>>>,
}

impl StallDetector {
    pub(super) fn watch<T>(&self, write: impl FnOnce() -> T) -> T {
        *self.writing_since.lock() = Some(Instant::now());
        let outcome = write();
        *self.writing_since.lock() = None;
        outcome
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.writing_since.lock().is_some_and(|since| since.elapsed() >= LIMIT)
    }
}
