//! The condition and the load of nodes.

use std::sync::Arc;

use proto::model::{self, Node, NodeCondition, Role, TunnelNames};
use proto::stats::{DiskSpace, NodeList, NodeSummary, Query, Resources, Severity};

use super::query::Selection;
use super::{resources, sum};
use crate::error::Error;
use crate::features::monitoring::problems::Snapshot;
use crate::features::monitoring::problems::nodes::judge;
use crate::features::monitoring::stats::Subject;

pub(super) fn list(snapshot: &Snapshot, query: &Query) -> Result<NodeList, Error> {
    let selection = Selection::new(query)?;
    let nodes =
        snapshot.tables.nodes().iter().filter(|node| selection.has(node.id.as_str(), node.name())).collect();
    let (nodes, total) = selection
        .page(nodes, |node| (judge(snapshot, node).severity(), (node.role != Role::Manager, node.name())));
    let names = TunnelNames::new(snapshot.tables.nodes().iter().map(Arc::as_ref));
    Ok(NodeList { nodes: nodes.into_iter().map(|node| summary(snapshot, node, &names)).collect(), total })
}

pub(super) fn capacity(node: &Node) -> Resources {
    let size = node
        .description
        .as_ref()
        .map(|it| model::Resources { nano_cpus: it.nano_cpus, memory_bytes: it.memory_bytes });
    resources(size.unwrap_or_default(), 1)
}

fn summary(snapshot: &Snapshot, node: &Node, names: &TunnelNames<'_>) -> NodeSummary {
    let tasks = || snapshot.tables.tasks().by_node(&node.id).filter(|task| task.is_placed());
    let is_leader = snapshot.members.iter().any(|member| member.node_id == node.id && member.leader);
    NodeSummary {
        id: node.id.to_string(),
        name: node.name().into(),
        condition: Some(judge(snapshot, node)),
        role: if is_leader { "leader".into() } else { node.role.to_string() },
        addr: address(node).into(),
        paths: names.paths(node),
        tasks: snapshot.tables.tasks().load().on_node(&node.id).live_tasks,
        usage: snapshot.usage(&Subject::Node(node.id.clone())),
        disk: disk(snapshot, node),
        capacity: Some(capacity(node)),
        reserved: Some(sum(tasks().map(|task| resources(task.spec.reservations, 1)))),
        limit: Some(sum(tasks().map(|task| resources(task.spec.limits, 1)))),
    }
}

fn disk(snapshot: &Snapshot, node: &Node) -> Option<DiskSpace> {
    let conditions = node.conditions();
    let severity = if conditions.has(NodeCondition::DiskFull) {
        Severity::Critical
    } else if conditions.has(NodeCondition::LowDiskSpace) {
        Severity::Warning
    } else {
        Severity::Healthy
    };

    Some(DiskSpace { severity: severity.into(), ..snapshot.stats.disk(&node.id)? })
}

pub(super) fn address(node: &Node) -> &str {
    node.manager.as_ref().map_or(&node.status.addr, |manager| manager.host())
}
