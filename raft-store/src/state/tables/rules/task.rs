//! Tasks: the objects that they refer to exist, they never change their node, and their observed state only moves
//! forward.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use proto::capabilities::Capability;
use proto::model::{DataId, MountType, NetworkId, Task, TaskId, TaskState, Text};

use super::{Check, Rules, data};
use crate::state::object::{Object, ObjectId};
use crate::state::tables::Tables;
use crate::state::tables::addresses::HeldAddress;
use crate::state::violation::{AddressOwner, Violation};

/// Room for a million slots with their history.
const MAX_TASKS: usize = 1 << 23;
/// The limit of earlier releases, which holds while one of their managers is in the swarm.
const MAX_TASKS_0_2: usize = 1 << 20;

/// The networks in the spec of the task, and those to which it is attached.
fn networks(task: &Task) -> impl Iterator<Item = &NetworkId> {
    let requested = task.spec.networks.iter().map(|config| &config.network);
    requested.chain(task.attachments.iter().map(|attachment| &attachment.network))
}

/// The versions of secrets and configs that the task needs, which is until it has ended.
fn data_versions(task: &Task) -> impl Iterator<Item = DataId> {
    data::versions(&task.spec).filter(|_| !task.status.state.is_terminal())
}

/// The sources of the named volumes that the node has created for the task, as long as the task has not ended.
fn volumes(task: &Task) -> impl Iterator<Item = Text> {
    let has_container = task.status.state >= TaskState::Ready && !task.status.state.is_terminal();
    let mounts = task.spec.container.mounts.iter().filter(move |_| has_container);
    let named = mounts.filter(|mount| mount.kind == MountType::Volume && !mount.source.is_empty());
    named.map(|mount| mount.source.as_str().into())
}

/// Returns whether the spec of the task requests exactly this address.
fn requests(task: &Task, network: &NetworkId, address: IpAddr) -> bool {
    let config = task.spec.networks.iter().find(|config| config.network == *network);
    config.is_some_and(|config| config.addresses.iter().any(|requested| requested.parse() == Ok(address)))
}

impl Tables {
    /// Returns whether a manager needs [`Capability::ManyTasks`] for these tables.
    pub fn has_many_tasks(&self) -> bool {
        self.tasks().len() > MAX_TASKS_0_2
    }

    /// Updates the indexes for a task that is created, changed or removed. Tasks change far more often than other objects, so
    /// only the entries that differ are written.
    pub(crate) fn reindex_task(&mut self, before: Option<&Arc<Task>>, after: Option<&Arc<Task>>) {
        self.tasks_by_service.replace(before, after);
        self.scheduling.replace(before, after);
        self.tasks_by_node.replace(before, after, |task| entries(task, task.node.clone()));
        self.tasks_by_network.replace(before, after, |task| entries(task, networks(task).cloned()));
        self.tasks_by_volume.replace(before, after, |task| entries(task, volumes(task)));
        self.data.tasks.replace(before, after, |task| entries(task, data_versions(task)));
        self.placed_tasks.replace(before, after, |task| {
            task.placements().map(|(network, node)| (network.clone(), (node.clone(), task.id.clone())))
        });
        self.networks_by_node.replace(before, after, |task| {
            task.placements().map(|(network, node)| (node.clone(), (network.clone(), task.id.clone())))
        });
    }
}

fn entries<K>(task: &Task, keys: impl IntoIterator<Item = K>) -> impl Iterator<Item = (K, TaskId)> {
    keys.into_iter().map(|key| (key, task.id.clone()))
}

impl Rules for Task {
    fn limit(&self, tables: &Tables) -> usize {
        // Capabilities are slow to read, so the count comes first.
        let is_limited =
            tables.has_many_tasks() && !tables.managers().all(|manager| manager.can(Capability::ManyTasks));
        if is_limited { MAX_TASKS_0_2 } else { MAX_TASKS }
    }

    /// A task holds its addresses until it has ended.
    fn held_addresses(&self) -> Vec<HeldAddress> {
        if self.status.state.is_terminal() {
            return Vec::new();
        }
        let held = |network: &NetworkId, address: &IpNet| HeldAddress {
            network: network.clone(),
            address: *address,
            owner: AddressOwner::Task(self.id.clone()),
            is_allocated: !requests(self, network, address.addr()),
        };
        let attachments = self.attachments.iter();
        attachments.flat_map(|a| a.addresses.iter().map(|address| held(&a.network, address))).collect()
    }

    fn check_transition(&self, before: &Object) -> Check {
        let Some(before) = before.as_task() else { return Ok(()) };
        let immutable = |field| Err(Violation::Immutable { id: ObjectId::from(&self.id), field });
        if before.service != self.service {
            return immutable("service");
        }
        if before.slot != self.slot {
            return immutable("slot");
        }
        if before.node.is_some() && before.node != self.node {
            return immutable("node");
        }
        let (from, to) = (before.status.state, self.status.state);
        if to < from {
            return Err(Violation::Backwards { task: self.id.clone(), from, to });
        }
        Ok(())
    }

    fn check_references(&self, before: Option<&Object>, tables: &Tables) -> Check {
        let before = before.and_then(Object::as_task);
        let missing = |missing: ObjectId| Err(Violation::Missing { missing, by: ObjectId::from(&self.id) });
        if before.is_none() && tables.service(&self.service).is_none() {
            return missing((&self.service).into());
        }
        if before.is_none()
            && let Some(version) = data_versions(self).find(|id| tables.data_object(id).is_none())
        {
            return missing(version.into());
        }
        if let Some(node) = &self.node
            && before.is_none_or(|before| before.node.is_none())
            && tables.node(node).is_none()
        {
            return missing(node.into());
        }
        let was_attached =
            |id: &NetworkId| before.is_some_and(|before| before.attachments.iter().any(|a| a.network == *id));
        let mut attached = self.attachments.iter().map(|attachment| &attachment.network);
        match attached.find(|network| !was_attached(network) && tables.network(network).is_none()) {
            Some(network) => missing(network.into()),
            None => Ok(()),
        }
    }
}
