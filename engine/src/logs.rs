//! The output of containers, as files on disk.
//!
//! For each container, a process `swarm-logger` writes the files (see [`writer`]), in the format of Docker's
//! `json-file` driver. It ends with the container, and holds a lock on another file as long as it runs. So readers know
//! when the output is complete.

mod files;
pub mod live;
pub mod program;
mod reader;
pub(crate) mod record;
pub mod timestamp;
pub mod writer;

use std::io;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use futures_util::StreamExt;
use futures_util::stream::BoxStream;

use reader::{ReadResult, Reader};

/// The pause between the checks of a reader that follows the output.
const POLL: Duration = Duration::from_millis(100);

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
}

impl Default for LogQuery {
    fn default() -> Self {
        Self { tail: None, since: None, until: None, follow: false, stdout: true, stderr: true }
    }
}

impl LogQuery {
    fn wants(&self, line: &LogLine) -> bool {
        let source = match line.source {
            LogSource::Stdout => self.stdout,
            LogSource::Stderr => self.stderr,
        };
        source
            && self.since.is_none_or(|since| line.time >= since)
            && self.until.is_none_or(|until| line.time <= until)
    }
}

/// Reads the output in `directory`. A follower waits for the first output as long as `expected` says that it may come.
pub fn read(
    directory: PathBuf,
    query: LogQuery,
    expected: impl Fn() -> bool + Send + Sync + 'static,
) -> LogStream {
    async_stream::try_stream! {
        let (is_follower, until) = (query.follow, query.until);
        let mut reader = Reader::new(directory, query);
        loop {
            let is_over = until.is_some_and(|until| until < SystemTime::now());
            let result;
            (reader, result) = blocking(reader).await?;
            match result {
                ReadResult::Lines(lines) => {
                    for line in lines {
                        yield line;
                    }
                }
                ReadResult::Idle | ReadResult::Absent if is_over => break,
                ReadResult::Idle => tokio::time::sleep(POLL).await,
                ReadResult::Absent if is_follower && expected() => tokio::time::sleep(POLL).await,
                ReadResult::Absent | ReadResult::End => break,
            }
        }
    }
    .boxed()
}

async fn blocking(mut reader: Reader) -> io::Result<(Reader, ReadResult)> {
    let result = tokio::task::spawn_blocking(move || {
        let result = reader.read()?;
        Ok((reader, result))
    });
    result.await.map_err(io::Error::other)?
}
