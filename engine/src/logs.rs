//! The output of containers, as files on disk and at the destinations of log drivers. See `docs/reference/log-drivers.md`.
//!
//! For each container, a process `swarm-logger` writes the files (see [`writer`]), in the format of Docker's
//! `json-file` driver. It ends with the container, and holds a lock on another file as long as it runs. So readers know
//! when the output is complete.

mod attributes;
mod changes;
mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod held_end;
mod lines;
pub mod live;
pub(crate) mod liveness;
mod origin;
mod pipes;
pub mod program;
mod reader;
pub(crate) mod record;
pub(crate) mod remote;
mod search;
mod store;
mod tail;
pub mod timestamp;
pub mod writer;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::SystemTime;

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use proto::log_driver::LogConfig;
use proto::log_pattern::Pattern;

pub(crate) use files::current as current_file;
pub(crate) use store::ATTRIBUTES;
pub use store::{Logs, saved_attributes};
use tokio::task::JoinHandle;

pub use attributes::attributes;
pub use changes::Changes;
pub use held_end::hold_end;
pub use origin::Origin;
use reader::{ReadResult, Reader};

/// The lines of both streams, in the order in which they were written.
pub type LogStream = BoxStream<'static, io::Result<LogLine>>;

/// One line, or a part of at most 16 KiB of a longer one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    pub time: SystemTime,
    pub source: LogSource,
    /// The bytes that the program wrote, with the newline if there was one.
    pub data: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogSource {
    Stdout,
    Stderr,
}

/// Selects lines. The default selects all existing lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogQuery {
    /// Selects the last so many of the lines that exist at the start. All parts of a long line count as one.
    pub tail: Option<u64>,
    /// Selects lines that were written at this time or later.
    pub since: Option<SystemTime>,
    /// Selects lines that were written at this time or earlier. A follower ends then.
    pub until: Option<SystemTime>,
    /// Continues with later lines, until the container has ended.
    pub follow: bool,
    pub stdout: bool,
    pub stderr: bool,
    /// Selects the lines that match, and all parts of long lines.
    pub pattern: Option<Pattern>,
}

impl Default for LogQuery {
    fn default() -> Self {
        Self {
            tail: None,
            since: None,
            until: None,
            follow: false,
            stdout: true,
            stderr: true,
            pattern: None,
        }
    }
}

impl LogQuery {
    fn wants(&self, source: LogSource, time: SystemTime) -> bool {
        let is_selected = match source {
            LogSource::Stdout => self.stdout,
            LogSource::Stderr => self.stderr,
        };
        is_selected
            && self.since.is_none_or(|since| time >= since)
            && self.until.is_none_or(|until| time <= until)
    }
}

impl LogSource {
    fn name(self) -> &'static str {
        match self {
            Self::Stdout => "stdout",
            Self::Stderr => "stderr",
        }
    }
}

/// Reads a log driver and its options like [`LogConfig::parse`], and checks the regular expressions as well.
pub fn config(driver: &str, options: &BTreeMap<String, String>) -> Result<LogConfig, proto::convert::Error> {
    let config = LogConfig::parse(driver, options)?;
    if config.files.is_some() || config.remote.is_some() {
        attributes::check(options)?;
    }
    Ok(config)
}

/// Reads the output in `directory`. A follower waits for the first output as long as `expected` says that it may come.
/// That may change only along with an entry of the directory's parent.
pub fn read(
    directory: PathBuf,
    query: LogQuery,
    expected: impl Fn() -> bool + Send + Sync + 'static,
) -> LogStream {
    let batches: BoxStream<'static, io::Result<Vec<LogLine>>> = async_stream::try_stream! {
        let (is_follower, until) = (query.follow, query.until);
        let mut changes = Changes::new(directory.clone());
        let mut next = start_reading(Reader::new(directory, query));
        loop {
            let (reader, result) = next.await.map_err(io::Error::other)??;
            match result {
                ReadResult::Lines(lines) => {
                    // The next part is read while the caller works on this one.
                    next = start_reading(reader);
                    yield lines;
                    continue;
                }
                ReadResult::Idle => {}
                ReadResult::Absent if is_follower && expected() => {}
                ReadResult::Absent | ReadResult::End => break,
            }
            match until {
                Some(until) => {
                    let left = until.duration_since(SystemTime::now()).unwrap_or_default();
                    let _ = tokio::time::timeout(left, changes.next()).await;
                }
                None => changes.next().await,
            }
            next = start_reading(reader);
        }
    }
    .boxed();
    batches.map_ok(|lines| stream::iter(lines).map(io::Result::Ok)).try_flatten().boxed()
}

fn start_reading(mut reader: Reader) -> JoinHandle<io::Result<(Reader, ReadResult)>> {
    tokio::task::spawn_blocking(move || reader.read().map(|result| (reader, result)))
}
