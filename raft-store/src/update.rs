//! Turns the proposal of an update into a log entry, and names the ways in which an update can fail.

use std::path::{Path, PathBuf};
use std::time::Duration;

use proto::model::NodeCondition::DiskStalled;

use crate::read::Error as ReadError;
use crate::state::change_set::Proposal;
use crate::state::codec;
use crate::state::command::Command;
use crate::state::object::Kind;
use crate::state::violation::Violation;

/// The size limit of an encoded entry, which bounds the cost of one write for all managers.
pub(crate) const MAX_ENTRY_BYTES: usize = 4 << 20;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error<E> {
    /// The error of the closure itself. Nothing was changed.
    #[error("{0}")]
    Aborted(E),
    #[error("{0}")]
    Violated(Violation),
    /// The [`Actor`](crate::Actor) may not make the update.
    #[error("{0}")]
    Denied(String),
    /// The objects changed at each attempt, or were older than the view from the start.
    #[error("another client changed the object at the same time: try again")]
    Conflict,
    /// This manager does not lead in the term of the update.
    #[error("this manager has lost the leadership: try again")]
    LostLeadership,
    /// Nothing was changed.
    #[error("the swarm does not have a leader (waited {} s): most managers must be up and reach each other", .0.as_secs())]
    NoQuorum(Duration),
    /// The update was sent, and no answer came. It may have been applied, or may be applied later.
    #[error("no answer within {} s: the change may have been made or not; look before trying again", .0.as_secs())]
    Unknown(Duration),
    /// Like `Unknown`, where the cause is known.
    #[error("this manager {}, and may still make the change later: {}", DiskStalled.cause(), DiskStalled.remedy())]
    DiskStalled,
    /// The only manager of the swarm cannot store anything more. Nothing was changed.
    #[error("no space left on the disk of this manager: {}", full_disk_remedy(.0))]
    NoSpace(PathBuf),
    #[error("the change has {bytes} bytes, and at most {max} are allowed")]
    TooLarge { bytes: usize, max: usize },
    /// An object cannot be encoded, which is an error in the caller.
    #[error("the change cannot be stored: {0}")]
    Unstorable(String),
    /// The store was stopped. The change may have been applied before.
    #[error("this manager has stopped; the change may have been made or not")]
    Stopped,
}

pub(crate) fn full_disk_remedy(dir: &Path) -> String {
    format!(
        "remove the service that fills it, or run \"swarmctl image prune\"; delete nothing in {}, which holds the \
         swarm's state",
        dir.display()
    )
}

/// The reason why a proposal has no outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    NoQuorum(Duration),
    Unknown(Duration),
    DiskStalled,
    NoSpace(PathBuf),
    TooLarge { bytes: usize, max: usize },
    Unstorable(String),
    Stopped,
}

/// Makes the log entry for a proposal.
pub(crate) fn entry(proposal: Proposal) -> Result<Command, Failure> {
    let bytes = codec::encode_proposal(&proposal);
    if bytes.len() > MAX_ENTRY_BYTES {
        return Err(Failure::TooLarge { bytes: bytes.len(), max: MAX_ENTRY_BYTES });
    }
    // Users cannot write tasks. Their parts come from stored objects and decoded reports, so decoding would change nothing.
    if proposal.writes.iter().all(|write| write.id().kind() == Kind::Task) {
        debug_assert_eq!(codec::decode_proposal(&bytes).as_ref(), Ok(&proposal));
        return Ok(Command::decoded(bytes, proposal));
    }
    Command::check(bytes).map_err(|error| Failure::Unstorable(error.to_string()))
}

impl<E> From<Failure> for Error<E> {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::NoQuorum(after) => Self::NoQuorum(after),
            Failure::Unknown(after) => Self::Unknown(after),
            Failure::DiskStalled => Self::DiskStalled,
            Failure::NoSpace(dir) => Self::NoSpace(dir),
            Failure::TooLarge { bytes, max } => Self::TooLarge { bytes, max },
            Failure::Unstorable(reason) => Self::Unstorable(reason),
            Failure::Stopped => Self::Stopped,
        }
    }
}

impl<E> From<ReadError> for Error<E> {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NoQuorum(after) | ReadError::Behind(after) => Self::NoQuorum(after),
            ReadError::Stopped => Self::Stopped,
        }
    }
}
