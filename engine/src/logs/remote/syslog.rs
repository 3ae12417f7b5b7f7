//! Syslog messages by RFC 3164 and RFC 5424.
//!
//! A message ends with a newline (RFC 6587). Only those of RFC 5424 over TLS have their length in front (RFC 5425).

use std::io;
use std::time::{SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use proto::log_driver::{Address, SyslogFormat};

use super::{Connection, Format, Message, Settings};
use crate::logs::origin;

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

pub(super) struct Syslog {
    facility: u8,
    format: SyslogFormat,
    /// The part of the header behind the time.
    sender: String,
    has_length: bool,
    /// The times of RFC 3164 are local.
    zone: TimeZone,
}

impl Syslog {
    pub(super) fn new(settings: &Settings, facility: u8, format: SyslogFormat, address: &Address) -> Self {
        let (host, pid, tag) = (word(&origin::hostname(), 255), std::process::id(), &settings.tag);
        let (sender, has_length) = match format {
            SyslogFormat::Local => (format!("{}[{pid}]:", tag.replace(char::is_control, "_")), false),
            SyslogFormat::Rfc3164 => {
                (format!("{host} {}[{pid}]:", tag.replace(char::is_control, "_")), false)
            }
            SyslogFormat::Rfc5424 | SyslogFormat::Rfc5424Micro => (
                format!("{host} {} {pid} {} -", word(tag, 48), word(tag, 32)),
                matches!(address, Address::Tls(_)),
            ),
        };
        let zone = std::fs::read("/etc/localtime").ok().and_then(|data| TimeZone::tzif("local", &data).ok());
        Self { facility, format, sender, has_length, zone: zone.unwrap_or(TimeZone::UTC) }
    }

    /// The time, and for RFC 5424 the version before it.
    fn time(&self, time: SystemTime) -> String {
        let time = time.max(UNIX_EPOCH);
        match self.format {
            SyslogFormat::Rfc5424 => format!("1 {}", humantime::format_rfc3339_seconds(time)),
            SyslogFormat::Rfc5424Micro => format!("1 {}", humantime::format_rfc3339_micros(time)),
            SyslogFormat::Local | SyslogFormat::Rfc3164 => {
                let local = self.zone.to_datetime(Timestamp::try_from(time).unwrap_or_default());
                let month = MONTHS[usize::from(local.month().unsigned_abs()) - 1];
                format!(
                    "{month} {:2} {:02}:{:02}:{:02}",
                    local.day(),
                    local.hour(),
                    local.minute(),
                    local.second()
                )
            }
        }
    }
}

impl Format for Syslog {
    fn send(&mut self, message: &Message<'_>, connection: &mut Connection) -> io::Result<()> {
        if message.text.is_empty() {
            return Ok(());
        }
        let priority = self.facility * 8 + message.severity();
        let header = format!("<{priority}>{} {} ", self.time(message.time), self.sender);
        let (before, after) = match self.has_length {
            true => (format!("{} ", header.len() + message.text.len()), ""),
            false => (String::new(), "\n"),
        };
        connection.send(&[before.as_bytes(), header.as_bytes(), message.text, after.as_bytes()].concat())
    }
}

/// A field of RFC 5424's header has printable ASCII and a limited length. A dash stands for an empty one.
fn word(text: &str, max_length: usize) -> String {
    let text = if text.is_empty() { "-" } else { text };
    text.chars().map(|c| if c.is_ascii_graphic() { c } else { '_' }).take(max_length).collect()
}
