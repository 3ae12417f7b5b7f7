//! The thread that takes lines from the queue and sends them, over a new connection after each failure.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use backon::{BackoffBuilder, ExponentialBuilder};
use nix::errno::Errno;
use proto::log_driver::{Address, Remote};

use super::connection::Connection;
use super::long_line::LongLine;
use super::queue::{Batch, Queue, index};
use super::{Format, Message, Report};
use crate::logs::LogSource;
use crate::logs::lines;

const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// The refusal of a datagram comes within this time.
const UDP_REFUSAL_TIME: Duration = Duration::from_secs(1);
/// An outage is reported when it has lasted this long, and losses at most once in this time.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Sender {
    format: Box<dyn Format>,
    remote: Remote,
    queue: Arc<Queue>,
    report: Report,
    connection: Option<Connection>,
    /// The long line that is being sent, for each stream.
    long_lines: [LongLine; 2],
    outage: Option<Outage>,
    last_loss_report: Option<Instant>,
}

struct Outage {
    since: Instant,
    is_reported: bool,
}

/// The container has ended and the destination is away.
struct GivenUp;

impl Sender {
    pub(super) fn new(format: Box<dyn Format>, remote: Remote, queue: Arc<Queue>, report: Report) -> Self {
        Self {
            format,
            remote,
            queue,
            report,
            connection: None,
            long_lines: Default::default(),
            outage: None,
            last_loss_report: None,
        }
    }

    pub(super) fn run(mut self) {
        while let Some(batch) = self.queue.pop() {
            if self.send_batch(&batch).is_err() {
                break;
            }
            if self.last_loss_report.is_none_or(|last| last.elapsed() >= REPORT_INTERVAL) {
                self.report_loss();
            }
        }
        self.report_loss();
        if let Some(connection) = self.connection {
            connection.close();
        }
        self.queue.note_end_of_sender();
    }

    fn send_batch(&mut self, batch: &Batch) -> Result<(), GivenUp> {
        let Batch { source, time, .. } = *batch;
        if batch.follows_gap {
            self.long_lines[index(source)] = LongLine::default();
        }
        for line in lines::split(&batch.text) {
            let (text, part) = self.long_lines[index(source)].next(line.strip_suffix(b"\n").unwrap_or(line));
            let is_sent = self.deliver(&Message { time, source, text: &text, part })?;
            self.queue.settle(is_sent);
        }
        Ok(())
    }

    /// Returns whether the message was sent.
    fn deliver(&mut self, message: &Message<'_>) -> Result<bool, GivenUp> {
        let pause = self.remote.retry_pause.max(MIN_PAUSE);
        let mut pauses = ExponentialBuilder::new()
            .with_min_delay(pause)
            .with_max_delay(pause.max(MAX_PAUSE))
            .with_max_times(self.remote.max_retries.map_or(usize::MAX, |retries| retries as usize))
            .build();
        let mut is_last_attempt = false;
        while let Err(error) = self.attempt(message) {
            self.queue.note_failure(error.to_string());
            if error.raw_os_error() == Some(Errno::EMSGSIZE as i32) {
                return Ok(false);
            }
            self.note_outage(&error);
            if is_last_attempt {
                return Err(GivenUp);
            }
            let Some(pause) = pauses.next() else { return Ok(false) };
            self.queue.pause(pause);
            is_last_attempt = self.queue.is_closed();
        }
        if self.is_reachable() {
            self.outage = None;
        }
        Ok(true)
    }

    /// Another machine refuses a datagram only after it was sent, so the first ones of a UDP socket show nothing.
    fn is_reachable(&self) -> bool {
        !matches!(self.remote.address, Address::Udp(_))
            || self.connection.as_ref().is_some_and(|connection| connection.age() >= UDP_REFUSAL_TIME)
    }

    fn attempt(&mut self, message: &Message<'_>) -> io::Result<()> {
        let interval = self.remote.reconnect_interval;
        if let Some(old) =
            self.connection.take_if(|connection| interval.is_some_and(|limit| connection.age() >= limit))
        {
            old.close();
        }
        let kept = self.connection.take().and_then(Connection::if_open);
        let mut connection = kept.map_or_else(|| Connection::open(&self.remote), Ok)?;
        self.format.send(message, &mut connection)?;
        self.connection = Some(connection);
        Ok(())
    }

    /// Without this report, nobody would learn of a wrong address as long as the container runs.
    fn note_outage(&mut self, error: &io::Error) {
        let outage = self.outage.get_or_insert_with(|| Outage { since: Instant::now(), is_reported: false });
        if outage.since.elapsed() >= REPORT_INTERVAL && !std::mem::replace(&mut outage.is_reported, true) {
            let address = &self.remote.address;
            (self.report)(&format!("swarm-logger: cannot send to {address}, and keeps trying: {error}\n"));
        }
    }

    /// The count is complete when the destination works again and has taken all that waited.
    fn report_loss(&mut self) {
        let Some(loss) = self.outage.is_none().then(|| self.queue.take_loss()).flatten() else { return };
        let line = loss.line(&self.remote.address);
        (self.report)(&line);
        self.last_loss_report = Some(Instant::now());
        let text = line.trim_end().as_bytes();
        // The local files have the report in any case.
        let _ =
            self.attempt(&Message { time: SystemTime::now(), source: LogSource::Stderr, text, part: None });
    }
}
