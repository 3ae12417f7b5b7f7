//! The errors of a copy. Paths are quoted and escaped, because tasks choose them.

use std::io::{self, ErrorKind};
use std::path::PathBuf;

const MIB: u64 = 1 << 20;

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the copy was cancelled")]
    Cancelled,
    #[error("the last pass did not end in time")]
    Deadline,
    #[error(
        "not enough space for {path:?}: the copy needs at least {} MiB more, {} MiB are free, and copies leave {} MiB \
         to the tasks",
        needed.div_ceil(MIB),
        free / MIB,
        reserve / MIB
    )]
    NoSpace { path: PathBuf, needed: u64, free: u64, reserve: u64 },
    #[error("the history no longer has that point")]
    NoSuchPoint,
    #[error("another copy is using {path:?}")]
    Busy { path: PathBuf },
    #[error("{path:?} changed during the last pass: stop whatever else writes to it")]
    NotStill { path: PathBuf },
    #[error("cannot copy {path:?}: {reason}")]
    Unsupported { path: PathBuf, reason: String },
    #[error("{path:?} is damaged")]
    Damaged { path: PathBuf },
    #[error("cannot {action} {path:?}")]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    #[error("the connection between the two sides of the copy broke")]
    Stream(#[source] io::Error),
    #[error("the copy's protocol was violated: {0}")]
    Protocol(&'static str),
    #[error("the receiver failed: {message}")]
    Peer { message: String, no_space: bool },
}

impl Error {
    pub fn is_no_space(&self) -> bool {
        match self {
            Self::NoSpace { .. } => true,
            Self::Peer { no_space, .. } => *no_space,
            Self::Io { source, .. } => {
                matches!(source.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
            }
            _ => false,
        }
    }

    /// Returns whether a new session may succeed without anybody's help.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Stream(_) | Self::Busy { .. })
    }
}

/// Adds the action and the path to the error of a system call.
pub trait Context<T> {
    fn context(self, action: &'static str, path: impl Into<PathBuf>) -> Result<T>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn context(self, action: &'static str, path: impl Into<PathBuf>) -> Result<T> {
        self.map_err(|source| Error::Io { action, path: path.into(), source: source.into() })
    }
}
