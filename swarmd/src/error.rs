//! The errors of the node's own API, and their gRPC codes.

use identity::{bootstrap, dial};
use proto::field::FieldError;
use proto::{RefusalCause, with_causes};
use tonic::{Code, Status};

use crate::{addr, record};

#[derive(Debug, thiserror::Error)]
#[error(
    "only this node has the latest writes to {}, and a standby or another copy would take over without them: \
     first run \"swarmctl node update --availability drain --move-volumes NODE\" or \"swarmctl volume promote \
     VOLUME\" on a manager",
    volumes.join(", ")
)]
pub struct UnsentWrites {
    pub volumes: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "this node is already part of a swarm; use \"swarmctl swarm leave\" to leave it and join another one, \
         which stops this node's tasks and, on the last manager, deletes the swarm"
    )]
    AlreadyAMember,
    #[error("this node is not part of a swarm")]
    NotAMember,
    #[error("this node is not a manager: run the command on a manager")]
    NoManager,
    #[error(
        "the swarm still has a leader, so --force-new-cluster is not needed: remove lost managers with \
         \"swarmctl node rm --force\", and change this one's address with \"swarmctl swarm change-addr\""
    )]
    HasLeader,
    #[error(
        "this node was removed from its swarm and has stopped its tasks: use \"swarmctl swarm leave\", then join again"
    )]
    Removed,
    #[error(
        "this machine is a copy of another one that runs as node {0}, and takes no part in the swarm: use \
         \"swarmctl swarm leave\" on this machine, which deletes its copy of that identity, then join again as a \
         new node"
    )]
    Copy(proto::model::NodeId),
    #[error("{path} is missing: {}", record::REWRITE)]
    NoRecord { path: std::path::PathBuf },
    #[error("the Raft store of this manager has stopped: {0}")]
    Stopped(String),
    #[error(
        "this node is a manager: the others may lose their quorum if it leaves, and the swarm ends with its last \
         manager, which deletes all services, networks, secrets and configs; demote it first with \"swarmctl node demote\", or use --force"
    )]
    ManagerLeaves,
    #[error("{0}, or use --force")]
    LeavesWithWrites(UnsentWrites),
    #[error("{0}; besides, {quorum}", quorum = Self::ManagerLeaves)]
    ManagerLeavesWithWrites(UnsentWrites),
    /// Docker's clients look for the words before the colon.
    #[error(
        "Swarm is encrypted and needs to be unlocked before it can be used: use \"swarmctl swarm unlock\" to unlock it"
    )]
    Locked,
    #[error("this node is not locked")]
    NotLocked,
    #[error(transparent)]
    UnlockKey(#[from] identity::unlock_key::Error),
    #[error(
        "swarm could not be unlocked: this manager's keys were sealed with another unlock key; if the key was \
         rotated while this manager was down, use the earlier one"
    )]
    WrongUnlockKey,
    #[error("{0}")]
    Unresumed(String),
    #[error("this daemon is stopping")]
    Stopping,
    #[error(transparent)]
    Addr(#[from] addr::Error),
    #[error(transparent)]
    Record(#[from] record::Error),
    #[error("{field}: {reason}")]
    Invalid { field: &'static str, reason: String },
    #[error(transparent)]
    Settings(#[from] manager::Error),
    #[error(transparent)]
    Token(#[from] identity::token::Error),
    #[error(transparent)]
    Bootstrap(#[from] bootstrap::Error),
    #[error("cannot make the root certificate")]
    RootCa(#[from] identity::root_ca::Error),
    #[error("cannot use this node's certificate")]
    Certificates(#[source] identity::certificate_dir::Error),
    #[error("cannot use this node's certificate: {damage}; {remedy}")]
    DamagedIdentity { damage: String, remedy: String },
    #[error("cannot use this node's certificate")]
    Tls(#[from] identity::tls::Error),
    #[error(transparent)]
    Store(#[from] raft_store::Error),
    #[error(transparent)]
    Snapshot(#[from] raft_store::backup::Error),
    #[error("cannot listen on {addr} (--listen-addr)")]
    Listen { addr: std::net::SocketAddr, source: std::io::Error },
    #[error("this manager reaches no leader: {reason}")]
    CutOff { reason: String },
    #[error("cannot join as a manager: {reason}")]
    Join {
        reason: String,
        /// Another attempt would not help.
        refused: bool,
        /// The swarm does not know this node any more, or not as a manager.
        removal: Option<Removal>,
    },
    #[error(
        "this node has joined, but is not yet a manager: {reason}; it keeps trying, see \"swarmctl info\""
    )]
    NotYetManager { reason: String },
    #[error("this node has joined, but is not ready yet: {reason}; it keeps trying, see \"swarmctl info\"")]
    NotYetReady { reason: String },
    #[error("this node did not become ready, so the request was undone: {reason}")]
    Undone { reason: String },
    #[error("cannot start the worker")]
    Worker(#[from] worker::Error),
    #[error("cannot end the containers of the swarm that was left")]
    Containers(#[from] engine::Error),
    #[error("cannot remove {path}")]
    RemoveData { path: std::path::PathBuf, source: std::io::Error },
}

/// A manager that was away may learn from the others that it was removed meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    FromSwarm,
    FromManagers,
}

impl Error {
    pub const fn removal(&self) -> Option<Removal> {
        match self {
            Self::Join { removal, .. } => *removal,
            _ => None,
        }
    }

    /// The field of the request that the error is about.
    fn field(&self) -> Option<FieldError> {
        match self {
            Self::Invalid { field, reason } => {
                Some(FieldError { field: (*field).into(), value: None, reason: reason.clone() })
            }
            Self::Settings(error) => error.field(),
            _ => None,
        }
    }

    const fn cause(&self) -> Option<RefusalCause> {
        match self {
            Self::Locked => Some(RefusalCause::Locked),
            Self::AlreadyAMember => Some(RefusalCause::AlreadyAMember),
            Self::Bootstrap(bootstrap::Error::Dial(
                dial::Error::Connect { .. } | dial::Error::Timeout { .. },
            )) => Some(RefusalCause::ManagerUnreachable),
            _ => None,
        }
    }

    /// Returns whether another attempt would not help.
    pub const fn is_refusal(&self) -> bool {
        matches!(self, Self::Join { refused: true, .. })
    }

    /// A voter without a leader asks to join only to learn whether it was removed, so no join has failed.
    pub fn for_leaderless_voter(self) -> Self {
        match self {
            Self::Join { reason, refused: false, .. } => Self::CutOff { reason },
            other => other,
        }
    }
}

impl From<identity::certificate_dir::Error> for Error {
    fn from(error: identity::certificate_dir::Error) -> Self {
        match error {
            identity::certificate_dir::Error::Locked => Self::Locked,
            identity::certificate_dir::Error::WrongUnlockKey => Self::WrongUnlockKey,
            error => Self::Certificates(error),
        }
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let code = match &error {
            Error::AlreadyAMember
            | Error::NotAMember
            | Error::NoManager
            | Error::HasLeader
            | Error::ManagerLeaves
            | Error::LeavesWithWrites(_)
            | Error::ManagerLeavesWithWrites(_)
            | Error::Removed
            | Error::Copy(_)
            | Error::Locked
            | Error::NotLocked => Code::FailedPrecondition,
            Error::UnlockKey(_)
            | Error::WrongUnlockKey
            | Error::Snapshot(_)
            | Error::Addr(_)
            | Error::Invalid { .. }
            | Error::Settings(_)
            | Error::Token(_) => Code::InvalidArgument,
            Error::Stopping
            | Error::Bootstrap(_)
            | Error::Join { .. }
            | Error::NotYetManager { .. }
            | Error::NotYetReady { .. }
            | Error::Undone { .. }
            | Error::Stopped(_) => Code::Unavailable,
            _ => Code::Internal,
        };
        let status = Self::new(code, with_causes(&error));
        match (error.field(), error.cause()) {
            (Some(field), _) => field.attach_to(status),
            (None, Some(cause)) => cause.attach_to(status),
            (None, None) => status,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_token_gives_an_error_in_one_sentence() {
        let error = Error::from("nonsense".parse::<identity::JoinToken>().unwrap_err());
        let message = with_causes(&error);
        assert_eq!(message, "the join token is not valid: it must look like SWMTKN-1-<digest>-<secret>");
    }

    #[test]
    fn a_manager_that_is_cut_off_does_not_speak_of_joining() {
        let error = |refused| Error::Join { reason: "timeout".into(), refused, removal: None };

        assert_eq!(
            error(false).for_leaderless_voter().to_string(),
            "this manager reaches no leader: timeout"
        );
        assert!(error(true).for_leaderless_voter().is_refusal());
    }
}
