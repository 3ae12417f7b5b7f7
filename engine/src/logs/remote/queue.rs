//! The output that waits for the destination, and the count of the lines that did not fit.

use std::collections::VecDeque;
use std::time::{Duration, SystemTime};

use parking_lot::{Condvar, Mutex};
use proto::log_driver::Address;

use crate::logs::{LogSource, lines};

/// The memory that a batch takes besides its text.
const BATCH_OVERHEAD: u64 = 80;
/// The flush at the end stops after a step in which no line was sent. containerd's shim kills a logger after 12 s.
const FLUSH_STEP: Duration = Duration::from_secs(2);
const FLUSH_STEPS: usize = 3;

/// The output of one read from a pipe.
pub(super) struct Batch {
    pub source: LogSource,
    pub time: SystemTime,
    pub text: Vec<u8>,
    /// The output of the same stream before it was dropped.
    pub follows_gap: bool,
}

/// Lines that were dropped.
pub(super) struct Loss {
    lines: u64,
    failure: Option<String>,
}

pub(super) struct Queue {
    max_bytes: u64,
    max_lines: u64,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    batches: VecDeque<Batch>,
    bytes: u64,
    /// The lines that are not sent yet, with those of the batch that the sender has taken.
    lines: u64,
    /// The dropped lines that are not reported yet.
    dropped: u64,
    /// The latest output of standard output and of standard error was dropped.
    has_gap: [bool; 2],
    /// The last failure since the sender had nothing to send or report.
    failure: Option<String>,
    is_closed: bool,
    has_sender_ended: bool,
}

impl Queue {
    pub(super) fn new(max_bytes: u64, max_lines: u64) -> Self {
        Self { max_bytes, max_lines, state: Mutex::default(), changed: Condvar::new() }
    }

    /// The last batch may exceed the limits, so that even the smallest ones let output through.
    pub(super) fn push(&self, source: LogSource, time: SystemTime, text: &[u8]) {
        let count = lines::split(text).count() as u64;
        let mut state = self.state.lock();
        let is_full = state.bytes >= self.max_bytes || state.lines >= self.max_lines;
        let follows_gap = std::mem::replace(&mut state.has_gap[index(source)], is_full);
        if is_full {
            state.dropped += count;
            return;
        }
        state.bytes += text.len() as u64 + BATCH_OVERHEAD;
        state.lines += count;
        state.batches.push_back(Batch { source, time, text: text.to_vec(), follows_gap });
        // A sender that pauses after a failure need not wake for each further batch.
        if state.batches.len() == 1 {
            self.changed.notify_all();
        }
    }

    /// Waits for output. Returns `None` after the last.
    pub(super) fn pop(&self) -> Option<Batch> {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.batches.is_empty() && !state.is_closed);
        let batch = state.batches.pop_front()?;
        state.bytes -= batch.text.len() as u64 + BATCH_OVERHEAD;
        Some(batch)
    }

    /// Notes that the sender is done with a line.
    pub(super) fn settle(&self, is_sent: bool) {
        let mut state = self.state.lock();
        state.lines = state.lines.saturating_sub(1);
        state.dropped += u64::from(!is_sent);
        if state.lines == 0 && state.dropped == 0 {
            state.failure = None;
        }
    }

    pub(super) fn note_failure(&self, failure: String) {
        self.state.lock().failure = Some(failure);
    }

    /// Returns the lines that were dropped so far, if no output waits any more.
    pub(super) fn take_loss(&self) -> Option<Loss> {
        let mut state = self.state.lock();
        if state.lines == 0 { state.take_loss() } else { None }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// Returns early when the container ends.
    pub(super) fn pause(&self, time: Duration) {
        self.changed.wait_while_for(&mut self.state.lock(), |state| !state.is_closed, time);
    }

    pub(super) fn note_end_of_sender(&self) {
        self.state.lock().has_sender_ended = true;
        self.changed.notify_all();
    }

    /// Waits a bounded time for the sender. The lines that it has not sent by then count as dropped.
    pub(super) fn close(&self) -> Option<Loss> {
        let mut state = self.state.lock();
        state.is_closed = true;
        self.changed.notify_all();
        for _ in 0..FLUSH_STEPS {
            let before = state.lines;
            self.changed.wait_while_for(&mut state, |state| !state.has_sender_ended, FLUSH_STEP);
            if state.has_sender_ended || state.lines == before {
                break;
            }
        }
        state.batches.clear();
        state.dropped += std::mem::take(&mut state.lines);
        state.take_loss()
    }
}

/// The place of a stream in arrays that have an item for each.
pub(super) fn index(source: LogSource) -> usize {
    usize::from(source == LogSource::Stderr)
}

impl State {
    fn take_loss(&mut self) -> Option<Loss> {
        (self.dropped > 0)
            .then(|| Loss { lines: std::mem::take(&mut self.dropped), failure: self.failure.take() })
    }
}

impl Loss {
    pub(super) fn line(&self, address: &Address) -> String {
        let subject = if self.lines == 1 { "line was" } else { "lines were" };
        let reason = self.failure.as_deref().unwrap_or("it took them too slowly");
        format!("swarm-logger: {} {subject} not sent to {address}: {reason}\n", self.lines)
    }
}
