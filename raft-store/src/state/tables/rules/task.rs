//! Tasks: the objects that they refer to exist, they never change their node, and their observed state only moves
//! forward.

use std::net::IpAddr;

use ipnet::IpNet;
use proto::model::MountType;
use proto::model::{DataId, NetworkId, Task, TaskState, Text};

use super::{Check, Rules, data};
use crate::state::object::{Object, ObjectId};
use crate::state::tables::Tables;
use crate::state::tables::addresses::HeldAddress;
use crate::state::violation::{AddressOwner, Violation};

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

impl Rules for Task {
    fn limit(&self) -> usize {
        1 << 20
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

    fn add_to_indexes(&self, tables: &mut Tables) {
        tables.scheduling.add(self);
        if let Some(node) = &self.node {
            tables.tasks_by_node.insert(node, self.id.clone());
        }
        for network in networks(self) {
            tables.tasks_by_network.insert(network, self.id.clone());
        }
        for (network, node) in self.placements() {
            tables.placed_tasks.insert(network, (node.clone(), self.id.clone()));
        }
        for version in data_versions(self) {
            tables.data.tasks.insert(&version, self.id.clone());
        }
        for source in volumes(self) {
            tables.tasks_by_volume.insert(&source, self.id.clone());
        }
    }

    fn remove_from_indexes(&self, tables: &mut Tables) {
        tables.scheduling.remove(self);
        if let Some(node) = &self.node {
            tables.tasks_by_node.remove(node, &self.id);
        }
        for network in networks(self) {
            tables.tasks_by_network.remove(network, &self.id);
        }
        for (network, node) in self.placements() {
            tables.placed_tasks.remove(network, &(node.clone(), self.id.clone()));
        }
        for version in data_versions(self) {
            tables.data.tasks.remove(&version, &self.id);
        }
        for source in volumes(self) {
            tables.tasks_by_volume.remove(&source, &self.id);
        }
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
