//! The signal with which a part of the store reports that it cannot write to disk.
//!
//! `step_down_on_disk_error` waits for it, and answers once the leadership is handed over.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

/// The time limit for handing over the leadership after an error. An election takes less than a second.
pub(crate) const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Cheap to clone; all clones are the same signal.
#[derive(Clone, Default)]
pub(crate) struct DiskErrorSignal(Arc<Notifications>);

#[derive(Default)]
struct Notifications {
    reported: Notify,
    handled: Notify,
}

impl DiskErrorSignal {
    pub(crate) fn report(&self) {
        self.0.reported.notify_one();
    }

    /// Reports the error, and returns once another manager leads or the hand-over has failed.
    pub(crate) async fn report_and_wait(&self) {
        let mut handled = pin!(self.0.handled.notified());
        handled.as_mut().enable();
        self.report();
        // There is no answer while the store is shutting down.
        let _ = timeout(2 * HAND_OVER_TIMEOUT, handled).await;
    }

    /// Waits until an error is reported.
    pub(crate) async fn reported(&self) {
        self.0.reported.notified().await;
    }

    /// Answers those that wait after their report.
    pub(crate) fn set_handled(&self) {
        self.0.handled.notify_waiters();
    }
}
