//! The placements of volumes. The volumes themselves belong to their nodes.

use super::{Meta, NodeId, VolumeName};

/// The node that has the volume of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumePlacement {
    pub id: VolumeName,
    pub meta: Meta,
    pub node: NodeId,
    /// The name of the node when the volume was placed, for messages after the node's removal.
    pub hostname: String,
    /// A task has had the volume on this node, so it may hold data.
    pub is_created: bool,
}
