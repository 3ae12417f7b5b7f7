//! Finds the tasks that a selector names, and their nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{Node, NodeId, Task};
use proto::wire::LogSelector;
use raft_store::Tables;

use super::access_logs;
use crate::error::Error;
use crate::rules::validate::limits;

/// Refuses a selector that names nothing, or something that does not exist.
pub fn resolve(tables: &Tables, selector: &mut LogSelector) -> Result<(), Error> {
    let LogSelector { service_ids, node_ids, task_ids, access_log, kept } = selector;
    for names in kept.iter().flat_map(|it| [&it.more_stacks, &it.service_names, &it.ids]) {
        limits::count("selector.kept", names.len())?;
    }

    let ids = service_ids.len() + node_ids.len() + task_ids.len();
    match (access_log, ids) {
        (Some(requests), 0) if kept.is_none() => return access_logs::resolve(tables, requests),
        (Some(_), _) => return Err(Error::invalid("selector", "", "select either tasks or the access log")),
        (None, 0) if kept.is_none() => {
            return Err(Error::invalid("selector", "", "a service, a node or a task is needed"));
        }
        (None, _) => limits::count("selector", ids)?,
    }

    let service = service_ids.iter().find(|id| tables.service(&id.as_str().into()).is_none());
    let node = node_ids.iter().find(|id| tables.node(&id.as_str().into()).is_none());
    let task = task_ids.iter().find(|id| tables.task(&id.as_str().into()).is_none());
    match (service, node, task) {
        (Some(id), ..) => Err(Error::not_found("service", id)),
        (_, Some(id), _) => Err(Error::not_found("node", id)),
        (_, _, Some(id)) => Err(Error::not_found("task", id)),
        (None, None, None) => Ok(()),
    }
}

pub fn selects(selector: &LogSelector, task: &Task) -> bool {
    let names = |ids: &[String], id: &str| ids.iter().any(|named| named == id);
    names(&selector.service_ids, task.service.as_str())
        || names(&selector.task_ids, task.id.as_str())
        || task.node.as_ref().is_some_and(|node| names(&selector.node_ids, node.as_str()))
}

pub fn selects_access_log(selector: &LogSelector, node: &Node) -> bool {
    selector.access_log.is_some() && access_logs::is_sent_by(node)
}

/// The nodes that may keep logs of former tasks. The managers do not remember where those have run.
pub fn keepers(tables: &Tables, selector: &LogSelector) -> BTreeSet<NodeId> {
    if selector.kept.is_none() {
        return BTreeSet::new();
    }
    let nodes = tables.nodes().iter().filter(|node| node.can(Capability::KeptLogs) && !node.has_left());
    nodes.map(|node| node.id.clone()).collect()
}

/// The nodes that have some of the selected output, apart from kept logs.
pub fn nodes(tables: &Tables, selector: &LogSelector) -> BTreeSet<NodeId> {
    if selector.access_log.is_some() {
        let entry_nodes = tables.nodes().iter().filter(|node| access_logs::is_sent_by(node));
        return entry_nodes.map(|node| node.id.clone()).collect();
    }

    let by_service =
        selector.service_ids.iter().flat_map(|id| tables.tasks().by_service(&id.as_str().into()));
    let by_node = selector.node_ids.iter().flat_map(|id| tables.tasks().by_node(&id.as_str().into()));
    let by_id = selector.task_ids.iter().filter_map(|id| tables.task(&id.as_str().into()));
    let holder = |task: &Arc<Task>| task.node.clone();
    // A node that has left the swarm has deleted its logs.
    let is_member = |id: &NodeId| tables.node(id).is_some_and(|node| !node.has_left());
    by_service.chain(by_node).chain(by_id).filter_map(holder).filter(is_member).collect()
}
