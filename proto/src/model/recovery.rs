//! The recovery of a swarm from its backups. See `docs/internals/backups.md#recovery`.

use std::collections::BTreeMap;

use super::{Cluster, DiskId, Labels, NodeId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The name of the backup target.
    pub target: String,
    /// The nodes of the snapshot, each with the node that has taken its place.
    pub former_nodes: BTreeMap<NodeId, Option<NodeId>>,
    /// No task is assigned until the machines and the images are there.
    pub holds_all_tasks: bool,
    /// The original swarm still runs. A rehearsal never ends.
    pub is_rehearsal: bool,
}

/// A node whose place another one has taken in a recovery. Its machine may still come back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplacedNode {
    pub id: NodeId,
    pub disk: Option<DiskId>,
    pub labels: Labels,
    /// The name of the node that has taken its place.
    pub successor: String,
}

impl Cluster {
    pub fn is_rehearsal(&self) -> bool {
        self.recovery.as_ref().is_some_and(|recovery| recovery.is_rehearsal)
    }
}
