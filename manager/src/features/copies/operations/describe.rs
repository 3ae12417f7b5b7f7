//! Words operations for people.

use std::time::SystemTime;

use proto::model::{Move, NodeId, OperationKind, OperationState, VolumeName, VolumeOperation};
use raft_store::Tables;

use super::queue;
use crate::error::enumerate;
use crate::rules::volumes::disks;

pub fn node_name(view: &Tables, id: &NodeId) -> String {
    view.node(id).map_or(id.as_str(), |node| node.name()).to_owned()
}

pub fn volume_names(volumes: &[VolumeName]) -> String {
    enumerate(&Vec::from_iter(volumes.iter().map(ToString::to_string)))
}

/// Such as "move of shop_db to node3".
pub fn title(view: &Tables, operation: &VolumeOperation) -> String {
    let kind = operation.kind.name();
    let volumes = volume_names(&operation.volumes);
    match &operation.kind {
        OperationKind::Move(Move { to: Some(to), .. }) => {
            format!("move of {volumes} to {}", node_name(view, to))
        }
        OperationKind::Move(Move { from, .. }) => format!("move of {volumes} from {}", node_name(view, from)),
        OperationKind::Verify(verify) => format!("{kind} of backup {}", verify.backup.short()),
        _ if let Some(source) = operation.source_volume() => format!("{kind} of {source} into {volumes}"),
        _ if volumes.is_empty() => kind.to_owned(),
        _ => format!("{kind} of {volumes}"),
    }
}

/// The step of an unfinished operation that reports no activity.
pub fn idle_step(view: &Tables, operation: &VolumeOperation, now: SystemTime) -> String {
    if queue::is_paused(operation) {
        return format!("paused until you repeat the drain: {}", operation.error);
    }
    if operation.retry_at.is_some_and(|at| at > now) {
        return format!("waiting to try again: {}", operation.error);
    }
    if let Some(node) = disks::awaited_node(view) {
        return format!("waiting for node {} to list its volumes", node.name());
    }
    if operation.state != OperationState::Queued {
        return "preparing".into();
    }

    match queue::needed_volumes(operation).find_map(|name| view.volume_operations().active_on(name)) {
        Some(other) => format!("waiting for the {}", title(view, other)),
        None => "waiting for its turn".into(),
    }
}
