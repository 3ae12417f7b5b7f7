//! Reads the log driver of a container and its options, for managers, workers, the Engine API and the logger.
//!
//! Pure: it decides what holds on every node. The engine checks regular expressions and the files of certificates. See
//! `docs/reference/log-drivers.md`.

mod address;
mod options;
mod remote;
mod tag;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use address::{Address, Endpoint};
use options::Options;
pub use remote::{Compression, Protocol, Remote, SyslogFormat, Tls};
pub use tag::{Placeholder, Tag};

use crate::convert::Error;
use crate::model::Driver;

/// The names of all drivers, the default first.
pub const DRIVERS: [&str; 7] = ["json-file", "local", "journald", "syslog", "fluentd", "gelf", "none"];
const EXPECTED_DRIVERS: &str = "json-file, local, journald, syslog, fluentd, gelf or none";

/// The defaults of `local`. They also hold for the files that a remote driver keeps.
const LOCAL_FILES: Files = Files { max_bytes: Some(20 << 20), max_files: Some(5), compress: true };

/// The places to which the output of a container goes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogConfig {
    /// `None`: the node keeps no output.
    pub files: Option<Files>,
    pub remote: Option<Remote>,
    /// `None`: the option is not set. Remote drivers then use [`Tag::default`].
    pub tag: Option<Tag>,
}

/// The files on the node. An absent limit is that of the node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Files {
    pub max_bytes: Option<u64>,
    pub max_files: Option<usize>,
    /// Rotated files are compressed with gzip.
    pub compress: bool,
}

/// Returns the reason why no node can log with this driver.
pub fn refused_settings(driver: &Driver) -> Option<Error> {
    LogConfig::parse(&driver.name, &driver.options).err()
}

/// Returns the name as [`DRIVERS`] spells it. The empty name is that of the default.
pub fn canonical_name(name: &str) -> Option<&'static str> {
    DRIVERS.into_iter().find(|known| name.is_empty() || known.eq_ignore_ascii_case(name))
}

impl LogConfig {
    /// An option with an empty value has its default.
    ///
    /// # Errors
    /// The field of the error is `name`, `options` for an unknown option, or `options.<option>`.
    pub fn parse(name: &str, options: &BTreeMap<String, String>) -> Result<Self, Error> {
        let driver = canonical_name(name).ok_or_else(|| Error::invalid("name", name, EXPECTED_DRIVERS))?;
        // As in Docker, a stack file can switch the output off and leave its options in place.
        if driver == "none" {
            return Ok(Self::default());
        }
        let options = Options::of(driver, options)?;
        let is_blocking = options.word(
            "mode",
            &[("blocking", true), ("non-blocking", false)],
            "blocking or non-blocking",
        )?;
        let buffer_bytes = options.size("max-buffer-size")?;
        let remote = Remote::read(driver, &options, buffer_bytes)?;
        if remote.is_some() && is_blocking == Some(true) {
            return Err(options.invalid("mode", "non-blocking: a container never waits for a remote driver"));
        }
        let files = files(&options, if driver == "json-file" { Files::default() } else { LOCAL_FILES })?;
        Ok(Self {
            files: (options.flag("cache-disabled")? != Some(true) || remote.is_none()).then_some(files),
            remote,
            tag: options.read("tag", Tag::parse, tag::EXPECTED)?,
        })
    }
}

fn files(options: &Options<'_>, default: Files) -> Result<Files, Error> {
    let size = options.either("max-size", "cache-max-size")?;
    let max_bytes = if options.get(size) == Some("-1") { Some(u64::MAX) } else { options.size(size)? };
    let count = |text: &str| text.parse().ok().filter(|files| *files > 0);
    let max_files = options.read(options.either("max-file", "cache-max-file")?, count, "1 or more")?;
    Ok(Files {
        max_bytes: max_bytes.or(default.max_bytes),
        max_files: max_files.or(default.max_files),
        compress: options.flag(options.either("compress", "cache-compress")?)?.unwrap_or(default.compress),
    })
}
