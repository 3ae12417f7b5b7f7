//! Connects a running copy with its caller: progress, cancellation and the rate limit.

use std::num::NonZeroU64;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use metrics::Counter;
use parking_lot::Mutex;
use proto::copy::Progress;
use proto::copy::progress::Phase;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::blocking::block_on;

/// The time by which a copy may be ahead of its rate limit.
const BURST: Duration = Duration::from_millis(50);

static SENT: LazyLock<Counter<0>> = LazyLock::new(|| {
    Counter::global("swarm_volume_copy_sent_bytes_total", "Changes that were sent to copies of volumes.", [])
});

/// A handle; all clones belong to the same command.
#[derive(Clone, Default)]
pub struct Job {
    pub progress: watch::Sender<Progress>,
    pub cancel: CancellationToken,
}

/// Counts and paces the bytes that a sender emits.
pub(super) struct Meter {
    job: Job,
    bytes_per_second: Option<NonZeroU64>,
    /// The instant at which the limit allows all bytes so far.
    due: Mutex<Instant>,
    last: Mutex<tree_copy::Progress>,
}

impl Job {
    pub fn enter(&self, phase: Phase) {
        self.progress.send_modify(|progress| progress.set_phase(phase));
    }

    /// Reports the progress of work that has no rate limit.
    pub(super) fn meter(&self) -> Meter {
        Meter::new(self.clone(), None)
    }

    /// A job that can be cancelled without this one.
    pub(super) fn child(&self) -> Self {
        Self { progress: self.progress.clone(), cancel: self.cancel.child_token() }
    }
}

impl tree_copy::Observer for Job {
    fn is_cancelled(&self) -> bool {
        self.cancel.is_cancelled()
    }
}

impl Meter {
    pub fn new(job: Job, bytes_per_second: Option<NonZeroU64>) -> Self {
        Self { job, bytes_per_second, due: Mutex::new(Instant::now()), last: Mutex::default() }
    }

    /// The time to wait after sending `bytes`.
    fn delay(&self, bytes: u64, now: Instant) -> Duration {
        let Some(rate) = self.bytes_per_second else { return Duration::ZERO };
        let mut due = self.due.lock();
        *due = now.max(*due) + Duration::from_secs_f64(bytes as f64 / rate.get() as f64);
        due.saturating_duration_since(now + BURST)
    }
}

impl tree_copy::Observer for Meter {
    fn is_cancelled(&self) -> bool {
        self.job.cancel.is_cancelled()
    }

    fn progress(&self, now: tree_copy::Progress) {
        if self.job.progress.borrow().phase() == Phase::Frozen {
            return;
        }
        let last = std::mem::replace(&mut *self.last.lock(), now);
        let counted = if last.pass == now.pass { last.sent_bytes } else { 0 };
        let sent = now.sent_bytes.saturating_sub(counted);

        SENT.add([], sent as f64);
        self.job.progress.send_modify(|progress| {
            progress.pass = now.pass;
            progress.done_bytes = now.read_bytes;
            progress.total_bytes = now.total_bytes;
            progress.sent_bytes += sent;
        });

        let delay = self.delay(sent, Instant::now());
        if !delay.is_zero() {
            block_on(self.job.cancel.run_until_cancelled(tokio::time::sleep(delay)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_limit_adds_up_and_saves_no_credit() {
        let meter = Meter::new(Job::default(), NonZeroU64::new(1000));
        let start = Instant::now();
        let second = Duration::from_secs(1);

        assert_eq!(meter.delay(1000, start), second - BURST);
        assert_eq!(meter.delay(1000, start), 2 * second - BURST);
        assert_eq!(meter.delay(1000, start + 60 * second), second - BURST);
    }
}
