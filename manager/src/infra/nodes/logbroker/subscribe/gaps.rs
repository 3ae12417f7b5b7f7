//! Explains to a client which output is missing.
//!
//! A manager that subscribes for its client gets the ids of the nodes as well, so that it can name those at all managers
//! in one sentence.

use std::collections::BTreeSet;

use proto::model::NodeId;
use proto::wire::SubscribeLogsMessage;
use raft_store::Tables;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::metadata::AsciiMetadataValue;

/// The ids of the nodes, in the metadata of the status.
const NODES: &str = "swarm-logs-missing";
/// Nodes that are named at most: the metadata and the message of a status are headers, whose size is limited.
const MAX_NODES: usize = 100;

/// Takes the gaps of one client's stream.
#[derive(Clone)]
pub struct Reports {
    /// These end the stream with an error.
    pub output: Gaps,
    /// These are only [warned of](warning). Another manager reports its nodes by their names.
    pub kept_logs: Gaps,
}

pub type Gaps = mpsc::UnboundedSender<Gap>;

/// A part of the output that a client does not get.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Gap {
    /// The node has not sent everything.
    Node(NodeId),
    /// For another reason.
    Other(String),
}

/// The status with which the stream ends; none if it is complete.
pub fn explain(tables: &Tables, gaps: Vec<Gap>, quorum_problem: Option<&str>) -> Option<Status> {
    let (mut nodes, mut reasons) = (BTreeSet::new(), Vec::new());
    for gap in gaps {
        match gap {
            Gap::Node(node) => _ = nodes.insert(node),
            Gap::Other(reason) => reasons.push(reason),
        }
    }
    if !nodes.is_empty() {
        let names: Vec<String> = nodes.iter().take(MAX_NODES).map(|id| name(tables, id)).collect();
        let names = names.join(", ");
        let reason = match quorum_problem {
            Some(problem) => format!("cannot reach {names}: {problem}"),
            None => format!("these nodes do not answer, or not completely: {names}"),
        };
        reasons.insert(0, reason);
    }
    if reasons.is_empty() {
        return None;
    }
    let mut status = Status::unavailable(format!("some output is missing: {}", reasons.join("; ")));
    let ids: Vec<&str> = nodes.iter().take(MAX_NODES).map(NodeId::as_str).collect();
    if let Ok(ids) = AsciiMetadataValue::try_from(ids.join(",")) {
        status.metadata_mut().insert(NODES, ids);
    }
    Some(status)
}

/// Names the nodes whose kept logs are missing. Most have never had a selected task, so this is no error.
pub fn warning(tables: &Tables, gaps: impl Iterator<Item = Gap>) -> SubscribeLogsMessage {
    let names = gaps.map(|gap| match gap {
        Gap::Node(node) => name(tables, &node),
        Gap::Other(name) => name,
    });
    SubscribeLogsMessage { silent_nodes: names.collect(), ..Default::default() }
}

fn name(tables: &Tables, id: &NodeId) -> String {
    match tables.node(id).map(|node| node.hostname()) {
        None | Some("") => id.to_string(),
        Some(hostname) => hostname.to_owned(),
    }
}

/// The gaps in the output from the nodes at the manager `addr`, whose stream has ended with this status.
pub fn read(addr: &str, status: &Status) -> Vec<Gap> {
    let ids = status.metadata().get(NODES).and_then(|ids| ids.to_str().ok()).unwrap_or_default();
    let nodes: Vec<Gap> = ids.split(',').filter(|id| !id.is_empty()).map(|id| Gap::Node(id.into())).collect();
    if nodes.is_empty() { vec![Gap::Other(format!("manager {addr}: {}", status.message()))] } else { nodes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{node, put, store};

    #[tokio::test]
    async fn all_nodes_are_named_at_once_also_across_managers() {
        let store = store().await;
        put(&store, [node(1), node(2)]).await;
        let view = store.view();
        assert!(explain(&view, vec![], None).is_none());
        let there = explain(&view, vec![Gap::Node("node2".into())], None).unwrap();
        let gaps =
            [vec![Gap::Node("node1".into()), Gap::Node("gone".into())], read("h3:2377", &there)].concat();
        let message = explain(&view, gaps, None).unwrap().message().to_owned();
        let expected =
            "some output is missing: these nodes do not answer, or not completely: gone, host1, host2";
        assert_eq!(message, expected);
        let broken = read("h3:2377", &Status::unavailable("connection lost"));
        assert_eq!(broken, [Gap::Other("manager h3:2377: connection lost".into())]);
    }
}
