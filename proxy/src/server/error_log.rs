//! Counts errors by their cause, and logs a sample of them.
//!
//! Invariant: no flood of errors fills the disk, and a slow or full disk never delays a request.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use proto::{printable, with_causes};
use tokio::time::Instant;

use super::error::{Cause, Error};

/// The time between two lines about the same cause.
const LINE_INTERVAL: Duration = Duration::from_secs(60);
const MAX_QUEUED_LINES: usize = 64;
const MAX_FILE_BYTES: u64 = 16 << 20;

pub struct ErrorLog {
    tallies: [Tally; Cause::ALL.len()],
    start: Instant,
    lines: SyncSender<String>,
}

#[derive(Default)]
struct Tally {
    count: AtomicU64,
    /// Counted from the start of the log.
    silent_until_secs: AtomicU64,
}

impl ErrorLog {
    /// Returns a log, and the queue of its lines.
    pub fn new() -> (Self, Receiver<String>) {
        let (lines, queue) = mpsc::sync_channel(MAX_QUEUED_LINES);
        (Self { tallies: Default::default(), start: Instant::now(), lines }, queue)
    }

    /// Logs to a file that is open for appending. The thread ends when the log is dropped.
    pub fn start(mut file: File) -> (Self, JoinHandle<()>) {
        let (log, queue) = Self::new();
        let writer = std::thread::spawn(move || {
            for line in queue {
                // There is nowhere left to report this error.
                let _ = append(&mut file, &line);
            }
        });
        (log, writer)
    }

    /// `subject` names the task, client or host. It is formatted only if the error gets a line.
    pub fn record(&self, subject: impl Display, error: &Error) {
        let cause = error.cause();
        let tally = &self.tallies[cause as usize];
        let count = tally.count.fetch_add(1, Relaxed) + 1;
        if !tally.claim_line(self.start.elapsed()) {
            return;
        }

        let time = humantime::format_rfc3339_seconds(SystemTime::now());
        let line = format!("{time} {} ({count} so far): {subject}: {}", cause.label(), with_causes(error));
        let _ = self.lines.try_send(format!("{}\n", printable::line(&printable::abridged(&line))));
    }

    /// Includes the zeros, so that Prometheus sees the first error as an increase.
    pub fn counts(&self) -> BTreeMap<String, u64> {
        let count = |cause: Cause| self.tallies[cause as usize].count.load(Relaxed);
        Cause::ALL.into_iter().map(|cause| (cause.label().into(), count(cause))).collect()
    }
}

impl Tally {
    /// Returns true for one caller in each interval.
    fn claim_line(&self, now: Duration) -> bool {
        let silent_until = self.silent_until_secs.load(Relaxed);
        if now.as_secs() < silent_until {
            return false;
        }

        let next = (now + LINE_INTERVAL).as_secs();
        self.silent_until_secs.compare_exchange(silent_until, next, Relaxed, Relaxed).is_ok()
    }
}

/// The file is outside the proxy's root, so it can be emptied, but not rotated.
fn append(file: &mut File, line: &str) -> io::Result<()> {
    if file.metadata()?.len() >= MAX_FILE_BYTES {
        file.set_len(0)?;
    }
    file.write_all(line.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn every_error_is_counted_and_each_cause_gets_one_line_a_minute() {
        let (log, lines) = ErrorLog::new();
        let refused = Error::Connect(io::ErrorKind::ConnectionRefused.into());
        let timed_out = Error::Connect(io::ErrorKind::TimedOut.into());

        for _ in 0..1000 {
            log.record("a", &refused);
        }
        log.record("b", &timed_out);
        tokio::time::advance(LINE_INTERVAL).await;
        log.record("c", &refused);

        let without_time = lines.try_iter().map(|line| line.split_once(' ').unwrap().1.to_owned());
        assert_eq!(
            Vec::from_iter(without_time),
            [
                "connect_refused (1 so far): a: cannot connect: connection refused\n",
                "connect_timeout (1 so far): b: cannot connect: timed out\n",
                "connect_refused (1001 so far): c: cannot connect: connection refused\n",
            ]
        );
        assert_eq!(log.counts()["connect_refused"], 1001);
    }

    #[test]
    fn a_full_file_is_emptied() {
        let mut file = tempfile::Builder::new().append(true).tempfile().unwrap();
        file.as_file().set_len(MAX_FILE_BYTES).unwrap();

        append(file.as_file_mut(), "first\n").unwrap();
        append(file.as_file_mut(), "second\n").unwrap();

        assert_eq!(std::fs::read_to_string(file.path()).unwrap(), "first\nsecond\n");
    }

    #[test]
    fn the_manual_explains_every_cause() {
        let manual = include_str!("../../../docs/guides/route-traffic.md");
        for label in Cause::ALL.map(Cause::label) {
            assert!(manual.contains(&format!("| `{label}` |")), "{label}");
        }
    }
}
