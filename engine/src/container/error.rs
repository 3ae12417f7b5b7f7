//! Errors of users' containers. Scripts and tools look for Docker's words in some of them.

use crate::network::local;
use crate::{records, volume};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("No such container: {0}")]
    NotFound(String),
    #[error("several containers have an id that begins with {0}: give more of it")]
    Ambiguous(String),
    #[error(
        "Invalid container name {0:?}: use up to 253 letters, digits, '_', '.' and '-', the first a letter or a digit"
    )]
    Name(String),
    #[error(
        "Conflict. The container name \"/{name}\" is already in use by container \"{holder}\". Remove or rename that one first"
    )]
    NameInUse { name: String, holder: String },
    #[error("container {0} is not running")]
    NotRunning(String),
    #[error("container {0} is already paused: unpause it first")]
    Paused(String),
    #[error("container {0} is not paused")]
    NotPaused(String),
    #[error(
        "cannot remove container {0:?}: container is running. You cannot remove a running container: stop the container before removing it, or use --force"
    )]
    Running(String),
    #[error("cannot remove container {0:?}: container is paused and must be unpaused first, or use --force")]
    PausedAtRemoval(String),
    #[error("removal of container {0} is already in progress")]
    Removing(String),
    #[error(
        "container {name} needs container {other} for {purpose}, which is not running: start that one first"
    )]
    Dependency { name: String, other: String, purpose: &'static str },
    #[error("failed to join {kind} namespace: container {id} is not running: start {name} first")]
    NamespaceIsGone { kind: &'static str, id: String, name: String },
    #[error(
        "failed to join IPC namespace: container {0} has non-shareable IPC: create it with --ipc shareable"
    )]
    IpcIsPrivate(String),
    #[error("container {0} shares the network of another container: connect or disconnect that one")]
    SharedNetwork(String),
    #[error("a container cannot have both a restart policy and --rm")]
    RestartAndRemove,
    #[error(
        "Restart policy cannot be updated because AutoRemove is enabled for the container: recreate it without --rm"
    )]
    RestartOfAutoRemoved,
    #[error("Renaming a container with the same name changes nothing: it is already named {0}")]
    SameName(String),
    #[error("the request was interrupted, since swarmd is stopping")]
    Interrupted,
    #[error(transparent)]
    Runtime(#[from] crate::Error),
    #[error(transparent)]
    Network(#[from] local::Error),
    #[error(transparent)]
    Volume(#[from] volume::Error),
    #[error(transparent)]
    Record(#[from] records::Error),
}
