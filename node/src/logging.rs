//! The daemon's own log, on standard error.

use std::io::{self, Write};

use tracing::{Level, Metadata};
use tracing_subscriber::filter::EnvFilter;
use tracing_subscriber::fmt::{self, MakeWriter};

use crate::config::{LogFormat, LogLevel};
use crate::systemd;

/// Libraries log only warnings and errors, since their debug output is of no use to operators.
pub fn start(level: LogLevel, format: LogFormat) {
    let ours = match level {
        LogLevel::Debug => "debug",
        LogLevel::Info => "info",
        LogLevel::Warn => "warn",
        LogLevel::Error => "error",
    };
    let crates =
        ["node", "proto", "identity", "raft_store", "manager", "netdriver", "engine", "engine_api", "worker"];
    let floor = if level == LogLevel::Error { "error" } else { "warn" };
    // openraft warns of each heartbeat that is not answered. The store logs once that a manager is unreachable.
    let raft = if level == LogLevel::Debug { "warn" } else { "error" };
    let libraries = format!("{floor},openraft={raft}");
    let filter = crates.iter().fold(libraries, |filter, name| format!("{filter},{name}={ours}"));
    let log = fmt::fmt().with_env_filter(EnvFilter::new(filter)).with_ansi(false);
    match (format, systemd::logs_to_journal()) {
        (LogFormat::Text, false) => log.with_writer(io::stderr).init(),
        (LogFormat::Json, false) => log.with_writer(io::stderr).json().init(),
        // The journal has its own fields for the time and the level.
        (LogFormat::Text, true) => {
            log.with_writer(Journal(Level::INFO)).without_time().with_level(false).with_target(false).init();
        }
        (LogFormat::Json, true) => log.with_writer(Journal(Level::INFO)).json().init(),
    }
}

/// Writes messages of one level to standard error, with the prefix from which the journal takes their priority.
#[derive(Clone, Copy)]
struct Journal(Level);

impl Journal {
    /// The numbers are syslog's severities (RFC 5424, section 6.2.1).
    fn with_priority(self, message: &[u8]) -> Vec<u8> {
        let prefix = match self.0 {
            Level::ERROR => b"<3>",
            Level::WARN => b"<4>",
            Level::INFO => b"<6>",
            _ => b"<7>",
        };
        message.split_inclusive(|byte| *byte == b'\n').flat_map(|line| [prefix, line].concat()).collect()
    }
}

impl MakeWriter<'_> for Journal {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        Self(*event.level())
    }
}

impl Write for Journal {
    /// The subscriber passes each message in one call.
    fn write(&mut self, message: &[u8]) -> io::Result<usize> {
        io::stderr().write_all(&self.with_priority(message)).map(|()| message.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_of_a_message_has_its_priority_in_the_journal() {
        assert_eq!(Journal(Level::WARN).with_priority(b"first\n<0>second\n"), b"<4>first\n<4><0>second\n");
    }
}
