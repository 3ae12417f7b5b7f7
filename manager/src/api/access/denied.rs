//! The reasons for which a peer is refused, and their gRPC status.

use proto::model::{ClusterId, NodeId};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use super::callers::{Caller, Callers};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    #[error("{path} is not a call that a manager serves")]
    UnknownCall { path: String },
    #[error("{who} may not call {path}: only {allowed} may")]
    Role { who: Caller, path: String, allowed: Callers },
    #[error("the certificate of node {node} belongs to cluster {theirs}, not to this one")]
    ForeignCluster { node: NodeId, theirs: ClusterId },
    #[error("node {0} is not part of this swarm: it was removed")]
    Removed(NodeId),
    #[error(
        "node {node} is not part of this swarm: it was removed when {successor} took its place in a recovery; run \
         \"swarmctl swarm leave\" on its machine and join again, which restores its labels and keeps its data"
    )]
    Replaced { node: NodeId, successor: String },
    #[error(
        "this manager does not know node {0}, but it may not have caught up with the others: ask another one"
    )]
    Unknown(NodeId),
}

/// Marks a refusal, in its metadata, that is due to the node's removal from the swarm.
pub const REMOVED: &str = "swarm-node-removed";

impl From<Denied> for Status {
    fn from(denied: Denied) -> Self {
        let code = match denied {
            Denied::UnknownCall { .. } => Code::Unimplemented,
            Denied::Unknown(_) => Code::Unavailable,
            Denied::Role { .. }
            | Denied::ForeignCluster { .. }
            | Denied::Removed(_)
            | Denied::Replaced { .. } => Code::PermissionDenied,
        };

        let mut status = Self::new(code, denied.to_string());
        if matches!(denied, Denied::Removed(_) | Denied::Replaced { .. }) {
            status.metadata_mut().insert(REMOVED, MetadataValue::from_static("yes"));
        }
        status
    }
}
