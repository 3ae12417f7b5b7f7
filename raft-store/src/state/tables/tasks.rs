//! Tasks, indexed by their service, their node and what they use.
//!
//! Tasks change far more often than other objects. So a task is replaced in place, and only the index entries
//! that differ are written.

pub(super) mod by_service;
pub(crate) mod load;
pub(crate) mod placements;
pub(crate) mod waiting;

use std::ops::Deref;
use std::sync::Arc;

use imbl::OrdMap;
use proto::model::{DataId, MountType, NetworkId, NodeId, ServiceId, Slot, Task, TaskId, TaskState, Text};

use self::by_service::{ServiceTasks, TasksBySlot};
use self::load::Loads;
use self::placements::Placements;
use self::waiting::WaitingTasks;
use super::index::Index;
use super::table::Table;

/// The limit of earlier releases, which holds while one of their managers is in the swarm.
pub(crate) const MAX_TASKS_0_2: usize = 1 << 20;

#[derive(Clone, Default)]
#[cfg_attr(test, derive(PartialEq))]
pub struct Tasks {
    table: Table<Task>,
    by_service: ServiceTasks,
    by_node: Index<NodeId, TaskId>,
    by_network: Index<NetworkId, TaskId>,
    /// Tasks whose container exists, by the sources of their volumes as their specs have them.
    by_volume: Index<Text, TaskId>,
    by_data: Index<DataId, TaskId>,
    failed: Index<ServiceId, TaskId>,
    with_exclusive_resources: Index<NodeId, TaskId>,
    node_faults: Index<NodeId, TaskId>,
    waiting: WaitingTasks,
    placed: Placements,
    load: Loads,
}

impl Deref for Tasks {
    type Target = Table<Task>;

    fn deref(&self) -> &Self::Target {
        &self.table
    }
}

impl Tasks {
    /// Tasks of the service, in the order of their slots.
    pub fn by_service<'a>(&'a self, service: &ServiceId) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        self.by_service.get(service).into_iter().flat_map(OrdMap::values).map(|task| &task.0)
    }

    /// The tasks are in the order of their slots.
    pub fn by_service_from<'a>(
        &'a self,
        service: &ServiceId,
        start: (Slot, TaskId),
    ) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        let tasks = self.by_service.get(service).map(|tasks| tasks.range(start..));
        tasks.into_iter().flatten().map(|(_, task)| &task.0)
    }

    pub fn by_slot<'a>(
        &'a self,
        service: &ServiceId,
        slot: Slot,
    ) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        let tasks = self.by_service.get(service).into_iter();
        let tasks = tasks.flat_map(move |tasks| tasks.range((slot, TaskId::from(""))..));
        tasks.take_while(move |((at, _), _)| *at == slot).map(|(_, task)| &task.0)
    }

    pub fn by_node<'a>(&'a self, node: &NodeId) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        self.by_node.values(node).filter_map(|id| self.get(id))
    }

    /// Tasks that are attached to the network or have it in their spec, ended ones too.
    pub fn by_network<'a>(&'a self, network: &NetworkId) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        self.by_network.values(network).filter_map(|id| self.get(id))
    }

    /// Tasks that have been prepared and have not ended, and that mount a volume with this source. Its placeholders are
    /// compared as they are written.
    pub fn by_volume<'a>(&'a self, source: &str) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        self.by_volume.values(&source.into()).filter_map(|id| self.get(id))
    }

    /// Tasks of the service that have failed on a node, or were rejected by it.
    pub fn failed(&self, service: &ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.failed.values(service).filter_map(|id| self.get(id))
    }

    /// Placed tasks that hold ports in host mode or generic resources.
    pub fn with_exclusive_resources(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.with_exclusive_resources.pairs().filter_map(|(_, id)| self.get(id))
    }

    /// The services that tasks refer to, including removed ones.
    pub fn service_ids(&self) -> impl Iterator<Item = &ServiceId> {
        self.by_service.services()
    }

    /// The nodes that tasks refer to, including removed ones.
    pub fn node_ids(&self) -> impl Iterator<Item = &NodeId> {
        self.by_node.keys()
    }

    /// Nodes with a task that could not start because of its node.
    pub fn nodes_with_faults(&self) -> impl Iterator<Item = &NodeId> {
        self.node_faults.keys()
    }

    /// Returns whether a manager needs the capability `ManyTasks` to hold these tasks.
    pub fn exceeds_old_limit(&self) -> bool {
        self.len() > MAX_TASKS_0_2
    }

    pub fn waiting(&self) -> &WaitingTasks {
        &self.waiting
    }

    pub fn placed(&self) -> &Placements {
        &self.placed
    }

    pub fn load(&self) -> &Loads {
        &self.load
    }

    pub(super) fn slots(&self, service: &ServiceId) -> Option<&TasksBySlot> {
        self.by_service.get(service)
    }

    /// The tasks that have this version of a secret or config, and have not ended.
    pub(super) fn using_data(&self, version: &DataId) -> impl Iterator<Item = &TaskId> {
        self.by_data.values(version)
    }

    pub(super) fn insert(&mut self, task: Arc<Task>) {
        let replaced = self.table.insert(Arc::clone(&task));
        self.reindex(replaced.as_ref(), Some(&task));
    }

    pub(super) fn remove(&mut self, id: &TaskId) -> Option<Arc<Task>> {
        let task = self.table.remove(id)?;
        self.reindex(Some(&task), None);
        Some(task)
    }

    fn reindex(&mut self, before: Option<&Arc<Task>>, after: Option<&Arc<Task>>) {
        self.by_service.replace(before, after);
        self.by_node.replace(before, after, |task| entries(task, task.node.clone()));
        self.by_network.replace(before, after, |task| entries(task, networks(task).cloned()));
        self.by_volume.replace(before, after, |task| entries(task, volumes(task)));
        self.by_data.replace(before, after, |task| entries(task, data_versions(task)));
        self.waiting.replace(before, after);
        self.placed.replace(before, after);
        self.reindex_assigned(before, after);
    }

    /// Updates the indexes that contain only tasks with a node.
    fn reindex_assigned(&mut self, before: Option<&Arc<Task>>, after: Option<&Arc<Task>>) {
        // A task never changes its node.
        let Some(Task { id, service, node: Some(node), .. }) = after.or(before).map(Arc::as_ref) else {
            return;
        };
        let before = before.filter(|task| task.node.is_some());
        self.load.replace(node, service, before, after);

        let on_node = || (node.clone(), id.clone());
        self.failed.replace(before, after, |task| has_failed(task).then(|| (service.clone(), id.clone())));
        self.with_exclusive_resources
            .replace(before, after, |task| has_exclusive_resources(task).then(on_node));
        self.node_faults.replace(before, after, |task| task.status.is_node_fault().then(on_node));
    }
}

fn entries<K>(task: &Task, keys: impl IntoIterator<Item = K>) -> impl Iterator<Item = (K, TaskId)> {
    keys.into_iter().map(|key| (key, task.id.clone()))
}

/// The networks in the spec of the task, and those to which it is attached.
fn networks(task: &Task) -> impl Iterator<Item = &NetworkId> {
    let requested = task.spec.networks.iter().map(|config| &config.network);
    requested.chain(task.attachments.iter().map(|attachment| &attachment.network))
}

/// The versions of secrets and configs that the task needs, which is until it has ended.
pub(crate) fn data_versions(task: &Task) -> impl Iterator<Item = DataId> {
    let has_ended = task.status.state.is_terminal();
    let references = if has_ended { &[] } else { &task.spec.container.data_references[..] };
    references.iter().map(|reference| reference.id.clone())
}

/// The sources of the named volumes that the node has created for the task, until the task has ended.
fn volumes(task: &Task) -> impl Iterator<Item = Text> {
    let has_container = task.status.state >= TaskState::Ready && !task.status.state.is_terminal();
    let mounts = if has_container { &task.spec.container.mounts[..] } else { &[] };
    mounts
        .iter()
        .filter(|mount| mount.kind == MountType::Volume && !mount.source.is_empty())
        .map(|mount| mount.source.as_str().into())
}

fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

fn has_exclusive_resources(task: &Task) -> bool {
    task.is_placed() && (task.host_ports().next().is_some() || !task.generic_resources.is_empty())
}
