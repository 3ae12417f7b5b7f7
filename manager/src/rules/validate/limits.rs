//! Limits for the size of requests: every manager keeps their contents in memory and on disk.
//!
//! The path of a field is formatted only for an error, so callers pass `format_args!`.

use std::ops::RangeInclusive;
use std::time::Duration;

use std::fmt::Display;

use prost::Message;

use crate::error::Error;

const TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(365 * 24);
/// The largest encoded spec. An object holds at most two specs, and an entry of the log 4 MiB.
const MAX_SPEC_BYTES: usize = 1 << 20;
/// The largest encoded description that a node gives of itself.
const MAX_DESCRIPTION_BYTES: usize = 64 << 10;
/// The longest list or map in a message.
const MAX_ENTRIES: usize = 1000;
/// The longest label, path or name, in bytes.
const MAX_TEXT_BYTES: usize = 4096;
/// No swarm can run more tasks: a larger number is probably a mistake.
pub(super) const MAX_REPLICAS: u64 = 1_000_000;

pub fn spec_size(field: &str, spec: &impl Message) -> Result<(), Error> {
    size(field, spec.encoded_len(), MAX_SPEC_BYTES)
}

pub fn description_size(field: &str, description: &impl Message) -> Result<(), Error> {
    size(field, description.encoded_len(), MAX_DESCRIPTION_BYTES)
}

pub fn size(field: &str, bytes: usize, max_bytes: usize) -> Result<(), Error> {
    if bytes <= max_bytes {
        return Ok(());
    }
    let reason = format!("it has {bytes} bytes, at most {max_bytes} bytes are allowed");
    Err(Error::Refused { field: field.into(), reason })
}

pub fn count(field: impl Display, entries: usize) -> Result<(), Error> {
    if entries <= MAX_ENTRIES {
        return Ok(());
    }
    let reason = format!("it has {entries} entries, at most {MAX_ENTRIES} are allowed");
    Err(Error::Refused { field: field.to_string(), reason })
}

pub fn length(field: impl Display, text: &str) -> Result<(), Error> {
    if text.len() <= MAX_TEXT_BYTES {
        return Ok(());
    }
    let start: String = text.chars().take(32).collect();
    Err(Error::invalid(
        field,
        format!("{start}…"),
        format!("it is {} bytes long, at most {MAX_TEXT_BYTES} are allowed", text.len()),
    ))
}

pub fn map<'a>(
    field: impl Display,
    map: impl IntoIterator<Item = (&'a String, &'a String), IntoIter: ExactSizeIterator>,
) -> Result<(), Error> {
    let mut entries = map.into_iter();
    count(&field, entries.len())?;
    entries.try_for_each(|(key, value)| {
        length(&field, key)?;
        length(format_args!("{field}[{key}]"), value)
    })
}

/// Truncates a text that is only shown to users.
pub fn shorten(text: &mut String, max_bytes: usize) {
    text.truncate(text.floor_char_boundary(max_bytes));
}

/// Checks the time limit of a job or a deploy.
pub fn timeout(field: &str, timeout: Duration) -> Result<(), Error> {
    if TIMEOUTS.contains(&timeout) {
        return Ok(());
    }
    Err(Error::invalid(field, proto::units::duration(timeout), "a time limit is between 1s and a year"))
}
