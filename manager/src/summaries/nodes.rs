//! The condition and the load of nodes.

use std::sync::Arc;

use proto::model::{self, Availability, Node, NodeState, Reachability, Role, TunnelNames};
use proto::stats::{Condition, NodeList, NodeSummary, Query, Resources, Severity};

use super::query::Selection;
use super::{Snapshot, condition, problem, resources, sum};
use crate::error::Error;
use crate::stats::Subject;

/// Beyond this share of a machine's memory, the kernel may soon kill tasks.
const MEMORY_WARNING: f32 = 0.95;

pub(super) fn list(snapshot: &Snapshot, query: &Query) -> Result<NodeList, Error> {
    let selection = Selection::new(query)?;
    let nodes = snapshot.tables.nodes().filter(|node| selection.has(node.id.as_str(), node.name())).collect();
    let (nodes, total) = selection
        .page(nodes, |node| (judge(snapshot, node).severity(), (node.role != Role::Manager, node.name())));
    let names = TunnelNames::new(snapshot.tables.nodes().map(Arc::as_ref));
    Ok(NodeList { nodes: nodes.into_iter().map(|node| summary(snapshot, node, &names)).collect(), total })
}

pub(super) fn capacity(node: &Node) -> Resources {
    let size = node
        .description
        .as_ref()
        .map(|it| model::Resources { nano_cpus: it.nano_cpus, memory_bytes: it.memory_bytes });
    resources(size.unwrap_or_default(), 1)
}

pub(super) fn judge(snapshot: &Snapshot, node: &Node) -> Condition {
    let is_unreachable = snapshot
        .members
        .iter()
        .any(|it| it.node_id == node.id && it.reachability == Reachability::Unreachable);
    let memory = snapshot.usage(&Subject::Node(node.id.clone())).unwrap_or_default().memory_bytes;
    match (node.status.state, node.availability()) {
        (NodeState::Down, Availability::Drain) if node.role == Role::Worker => {
            condition(Severity::Idle, "off")
        }
        (NodeState::Down, _) => {
            let remedy = format!(
                "Start swarmd on it. If the machine is gone for good: `swarmctl node rm --force {}`",
                node.id
            );
            problem(Severity::Critical, "down", &node.status.message, &remedy)
        }
        _ if is_unreachable => problem(
            Severity::Critical,
            "unreachable",
            "the leader does not reach this manager",
            "Check its daemon and its network. Changes need a majority of the managers.",
        ),
        (NodeState::Disconnected, _) => problem(
            Severity::Warning,
            "disconnected",
            &node.status.message,
            "Check its daemon: `systemctl status swarmd`",
        ),
        (NodeState::Unknown, _) => condition(Severity::Changing, "connecting"),
        _ if node.wireguard.as_ref().is_some_and(|own| own.report.is_cut_off()) => problem(
            Severity::Warning,
            "tunnel down",
            "it does not reach all of its WireGuard peers",
            "See `swarmctl node ls`. The managers must accept 2377/udp.",
        ),
        _ if let Some(taken) = node.taken_ports.first() => problem(
            Severity::Warning,
            "port taken",
            &taken.describe(node.name()),
            "Free the port, or publish another one.",
        ),
        _ if memory > capacity(node).memory_bytes * MEMORY_WARNING => problem(
            Severity::Warning,
            "low on memory",
            "more than 95% of its memory is in use",
            "Give its services memory reservations, or add a node.",
        ),
        (_, Availability::Drain) => condition(Severity::Idle, "drained"),
        (_, Availability::Pause) => condition(Severity::Idle, "paused"),
        (_, Availability::Active) => condition(Severity::Healthy, "ready"),
    }
}

fn summary(snapshot: &Snapshot, node: &Node, names: &TunnelNames<'_>) -> NodeSummary {
    let tasks = || snapshot.tables.tasks_by_node(&node.id).filter(|task| task.is_placed());
    let is_leader = snapshot.members.iter().any(|member| member.node_id == node.id && member.leader);
    NodeSummary {
        id: node.id.to_string(),
        name: node.name().into(),
        condition: Some(judge(snapshot, node)),
        role: if is_leader { "leader".into() } else { node.role.to_string() },
        addr: address(node).into(),
        paths: names.paths(node),
        tasks: snapshot.tables.node_load(&node.id).live_tasks,
        usage: snapshot.usage(&Subject::Node(node.id.clone())),
        capacity: Some(capacity(node)),
        reserved: Some(sum(tasks().map(|task| resources(task.spec.reservations, 1)))),
        limit: Some(sum(tasks().map(|task| resources(task.spec.limits, 1)))),
    }
}

pub(super) fn address(node: &Node) -> &str {
    node.manager.as_ref().map_or(&node.status.addr, |manager| manager.host())
}
