//! Sends the output of a container to the destination of its log driver: journald, syslog, GELF or fluentd.
//!
//! The threads that read the container's pipes put the output into a bounded [`queue`]. One further thread connects,
//! encodes and sends. Invariant: nothing that the destination does makes the container or the local files wait.

mod connection;
mod fluentd;
mod gelf;
mod journald;
mod long_line;
mod queue;
mod sender;
mod syslog;
#[cfg(test)]
mod tests;
mod tls;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use proto::log_driver::{Address, LogConfig, Protocol, Remote};
use serde::{Deserialize, Serialize};

use super::{LogSource, Origin};
use connection::Connection;
use long_line::Part;
use queue::Queue;
use sender::Sender;

/// Adds a line about the destination to the local files.
pub(super) type Report = Arc<dyn Fn(&str) + Send + Sync>;

/// All that the logger needs to know. swarmd has expanded the tag and selected the attributes.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Settings {
    pub driver: String,
    pub options: BTreeMap<String, String>,
    pub origin: Origin,
    pub tag: String,
    pub attributes: BTreeMap<String, String>,
}

/// Fails if this node lacks a file of a certificate or key, or if that is not usable.
pub(crate) fn check(remote: &Remote) -> io::Result<()> {
    if matches!(remote.address, Address::Tls(_)) { tls::config(&remote.tls).map(drop) } else { Ok(()) }
}

impl Settings {
    pub(super) fn load(path: &Path) -> io::Result<Self> {
        Ok(serde_json::from_slice(&std::fs::read(path)?)?)
    }

    pub(super) fn start(self, report: Report) -> io::Result<Forwarder> {
        let config = LogConfig::parse(&self.driver, &self.options).map_err(io::Error::other)?;
        let remote = config.remote.ok_or_else(|| io::Error::other("the driver has no destination"))?;
        Forwarder::start(remote, self, report)
    }

    fn format(&self, remote: &Remote) -> Box<dyn Format> {
        match remote.protocol {
            Protocol::Journald => Box::new(journald::Journald::new(self)),
            Protocol::Syslog { facility, format } => {
                Box::new(syslog::Syslog::new(self, facility, format, &remote.address))
            }
            Protocol::Gelf { compression, level } => Box::new(gelf::Gelf::new(self, compression, level)),
            Protocol::Fluentd { sub_second_precision, request_ack } => {
                Box::new(fluentd::Fluentd::new(self, sub_second_precision, request_ack))
            }
        }
    }
}

pub(super) struct Forwarder {
    queue: Arc<Queue>,
    address: Address,
    report: Report,
}

impl Forwarder {
    fn start(remote: Remote, settings: Settings, report: Report) -> io::Result<Self> {
        let queue = Arc::new(Queue::new(remote.buffer_bytes, remote.buffer_lines.unwrap_or(u64::MAX)));
        let forwarder =
            Self { queue: queue.clone(), address: remote.address.clone(), report: report.clone() };
        // The thread is not joined, since it may wait for the destination until the process ends.
        std::thread::Builder::new()
            .spawn(move || Sender::new(settings.format(&remote), remote, queue, report).run())?;
        Ok(forwarder)
    }

    /// Never waits. `text` has whole lines or parts of a long one.
    pub(super) fn push(&self, source: LogSource, time: SystemTime, text: &[u8]) {
        self.queue.push(source, time, text);
    }

    /// Waits a bounded time for the rest to be sent, and reports the lines that were not.
    pub(super) fn finish(self) {
        if let Some(loss) = self.queue.close() {
            (self.report)(&loss.line(&self.address));
        }
    }
}

/// A wire format.
trait Format {
    /// A message that is too large fails with `EMSGSIZE`, and is not sent again.
    fn send(&mut self, message: &Message<'_>, connection: &mut Connection) -> io::Result<()>;
}

struct Message<'a> {
    time: SystemTime,
    source: LogSource,
    /// It has no newline.
    text: &'a [u8],
    part: Option<Part>,
}

impl Message<'_> {
    /// The severity of RFC 5424: "error" or "informational".
    fn severity(&self) -> u8 {
        if self.source == LogSource::Stderr { 3 } else { 6 }
    }
}
