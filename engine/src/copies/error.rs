//! The ways in which a copy fails. Each message says what would help.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use proto::copy::Failure;
use proto::{units, with_causes};

use crate::{Verdict, volume};

const SHORTER_PAUSE: &str = "run \"swarmctl volume update\" with a higher --max-pause or with --copy-mode \
    stop, or keep the volume on XFS or btrfs, which clone large files at once";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid command: {0}")]
    Invalid(String),
    #[error("volume {volume} is missing on this node: {} does not exist", path.display())]
    Missing { volume: String, path: PathBuf },
    #[error("volume {volume} was emptied although it had files, so its last copy is kept")]
    Emptied { volume: String },
    #[error("volume {volume} cannot be copied: {reason}")]
    NotCopyable { volume: String, reason: String },
    #[error("volume {volume} cannot be replaced: {reason}")]
    NotSwappable { volume: String, reason: String },
    #[error("{} holds other data than volume {volume}: move that away first", path.display())]
    ForeignData { volume: String, path: PathBuf },
    #[error("this node has no complete copy {id} of volume {volume}")]
    NoSuchCopy { volume: String, id: String },
    #[error("copy {id} of volume {volume} has changed since it was chosen: try again")]
    OtherGeneration { volume: String, id: String },
    #[error("the data is still in use by {}: stop that container first", containers.join(", "))]
    InUse { containers: Vec<String> },
    #[error("a container is still starting on the data, or files are being copied into it: try again later")]
    Busy,
    #[error(
        "the tasks would be frozen for about {} to check {entries} files and read {}, but the limit is {}: {}",
        rounded(*predicted), units::rounded_bytes(*read_bytes as f32), rounded(*limit), SHORTER_PAUSE
    )]
    PauseTooLong { predicted: Duration, entries: u64, read_bytes: u64, limit: Duration },
    #[error("the tasks were thawed before the copy was done, since the limit is {}: {}", rounded(*limit), SHORTER_PAUSE)]
    PauseExceeded { limit: Duration },
    #[error("cannot freeze the containers")]
    Freeze(#[source] io::Error),
    #[error("the command {moment} the copy has failed in service {service}: {reason}")]
    Hook { moment: &'static str, service: String, reason: String },
    #[error("a task has started or ended during the copy, so --before-copy has not prepared it: try again")]
    TasksChanged,
    #[error("the copy was cancelled, or a newer command has replaced it")]
    Cancelled,
    #[error(transparent)]
    Tree(#[from] tree_copy::Error),
    #[error(transparent)]
    Volume(#[from] volume::Error),
    #[error(transparent)]
    Runtime(#[from] crate::Error),
    #[error("cannot {action} {}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
}

impl Error {
    /// Returns whether the same command may succeed later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::InUse { .. } | Self::Busy | Self::Freeze(_) | Self::TasksChanged | Self::Cancelled => true,
            Self::Tree(tree_copy::Error::Cancelled | tree_copy::Error::NotStill { .. }) => true,
            Self::Tree(error) => error.is_transient(),
            Self::Runtime(error) => error.verdict() == Verdict::Retry,
            _ => false,
        }
    }

    pub(super) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { action, path, source }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { message: with_causes(&error), is_transient: error.is_transient() }
    }
}

fn rounded(duration: Duration) -> String {
    units::duration(Duration::new(duration.as_secs(), duration.subsec_millis() * 1_000_000))
}
