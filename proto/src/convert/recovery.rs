//! Converts recoveries and verifications.

use super::Error;
use super::scalar::{duration_or_zero, duration_out, id, optional_id};
use crate::model::{NodeId, Recovery, ReplacedNode, SandboxId, Verify};
use crate::{recovery, wire};

impl From<wire::Recovery> for Recovery {
    fn from(recovery: wire::Recovery) -> Self {
        let nodes = recovery.former_nodes.into_iter();
        Self {
            target: recovery.target,
            former_nodes: nodes.map(|(node, successor)| (node.into(), optional_id(successor))).collect(),
            holds_all_tasks: recovery.holds_all_tasks,
            is_rehearsal: recovery.is_rehearsal,
        }
    }
}

impl From<&Recovery> for wire::Recovery {
    fn from(recovery: &Recovery) -> Self {
        let nodes = recovery.former_nodes.iter();
        Self {
            target: recovery.target.clone(),
            former_nodes: nodes
                .map(|(node, successor)| (node.to_string(), node_out(successor.as_ref())))
                .collect(),
            holds_all_tasks: recovery.holds_all_tasks,
            is_rehearsal: recovery.is_rehearsal,
        }
    }
}

impl From<wire::ReplacedNode> for ReplacedNode {
    fn from(wire::ReplacedNode { id, disk_id, labels, successor }: wire::ReplacedNode) -> Self {
        Self { id: id.into(), disk: optional_id(disk_id), labels: labels.into(), successor }
    }
}

impl From<&ReplacedNode> for wire::ReplacedNode {
    fn from(node: &ReplacedNode) -> Self {
        Self {
            id: node.id.to_string(),
            disk_id: node.disk.as_ref().map(ToString::to_string).unwrap_or_default(),
            labels: node.labels.to_map(),
            successor: node.successor.clone(),
        }
    }
}

impl TryFrom<recovery::Verify> for Verify {
    type Error = Error;

    fn try_from(verify: recovery::Verify) -> Result<Self, Error> {
        Ok(Self {
            backup: id("backup_id", verify.backup_id)?,
            node: optional_id(verify.node_id),
            timeout: duration_or_zero("timeout", verify.timeout)?,
            sandbox: SandboxId::of_network(&verify.sandbox_id.into()),
        })
    }
}

impl From<&Verify> for recovery::Verify {
    fn from(verify: &Verify) -> Self {
        Self {
            backup_id: verify.backup.to_string(),
            node_id: node_out(verify.node.as_ref()),
            timeout: duration_out(verify.timeout),
            sandbox_id: verify.sandbox.as_ref().map(|id| id.network().to_string()).unwrap_or_default(),
        }
    }
}

fn node_out(node: Option<&NodeId>) -> String {
    node.map(ToString::to_string).unwrap_or_default()
}
