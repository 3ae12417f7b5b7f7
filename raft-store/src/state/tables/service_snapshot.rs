//! Finds the slots of a service and the nodes that have changed between two views.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use proto::model::{Node, NodeId, ServiceId, Slot};

use super::Tables;
use super::tasks::by_service::TasksBySlot;

/// The tasks of one service, and all nodes. Unlike a whole view, it keeps no removed secret in memory. Comparing two snapshots
/// costs as much as they differ.
#[derive(Default)]
pub struct ServiceSnapshot {
    tasks: TasksBySlot,
    nodes: OrdMap<NodeId, Arc<Node>>,
}

impl ServiceSnapshot {
    pub fn new(tables: &Tables, service: &ServiceId) -> Self {
        Self {
            tasks: tables.tasks.slots(service).cloned().unwrap_or_default(),
            nodes: tables.nodes.as_map().clone(),
        }
    }

    /// Returns a slot once for each of its tasks that has changed.
    pub fn changed_slots(&self, earlier: &Self) -> Vec<Slot> {
        changed_keys(&earlier.tasks, &self.tasks).map(|(slot, _)| *slot).collect()
    }

    pub fn changed_nodes<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = &'a NodeId> {
        changed_keys(&earlier.nodes, &self.nodes)
    }
}

fn changed_keys<'a, K: Ord, V: PartialEq>(
    earlier: &'a OrdMap<K, V>,
    later: &'a OrdMap<K, V>,
) -> impl Iterator<Item = &'a K> {
    earlier.diff(later).map(|item| match item {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { old: (key, _), .. } => key,
    })
}
