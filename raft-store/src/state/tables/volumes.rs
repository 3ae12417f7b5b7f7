//! Volumes, which are also found by their owner, their replica and their nodes.

use std::ops::Deref;
use std::sync::Arc;

use imbl::OrdSet;
use proto::model::{NodeId, Slot, StackName, Text, Volume, VolumeName};

use super::index::Index;
use super::table::Table;

#[derive(Clone, Default)]
pub struct Volumes {
    table: Table<Volume>,
    by_owner: Index<StackName, VolumeName>,
    /// Unnamed volumes and the host paths of slots, by the name of their service.
    by_service: Index<Text, (Slot, VolumeName)>,
    /// By the nodes of all their copies.
    by_node: Index<NodeId, VolumeName>,
    with_side_copies: OrdSet<VolumeName>,
    with_standby_policy: OrdSet<VolumeName>,
}

impl Deref for Volumes {
    type Target = Table<Volume>;

    fn deref(&self) -> &Self::Target {
        &self.table
    }
}

impl Volumes {
    pub fn by_owner<'a>(&'a self, stack: &str) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        self.by_owner.values(&stack.into()).filter_map(|name| self.get(name))
    }

    /// The host paths that the services of a stack share.
    pub fn host_paths_of<'a>(&'a self, stack: &str) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        let prefix = format!("{stack}:");
        let from_prefix = self.iter_from(prefix.as_str().into());
        from_prefix.take_while(move |volume| volume.id.as_str().starts_with(&prefix))
    }

    /// The unnamed volumes and host paths of all slots of the service with this name.
    pub fn by_service<'a>(&'a self, service: &str) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        let entries = self.by_service.values(&service.into());
        entries.filter_map(|(_, name)| self.get(name))
    }

    /// Like [`by_service`](Self::by_service), for one slot.
    pub fn by_slot<'a>(
        &'a self,
        service: &str,
        slot: Slot,
    ) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        // Most swarms have none, and the scheduler asks for each task.
        let all = if self.by_service.is_empty() { None } else { self.by_service.get(&service.into()) };
        let from_slot = all.into_iter().flat_map(move |all| all.range((slot, VolumeName::from(""))..));
        from_slot.take_while(move |(of, _)| *of == slot).filter_map(|(_, name)| self.get(name))
    }

    /// The volumes with a current or former copy on the node.
    pub fn by_node<'a>(&'a self, node: &NodeId) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        self.by_node.values(node).filter_map(|name| self.get(name))
    }

    /// The nodes that have copies of volumes, including removed ones.
    pub fn node_ids(&self) -> impl Iterator<Item = &NodeId> {
        self.by_node.keys()
    }

    pub fn with_side_copies(&self) -> impl Iterator<Item = &Arc<Volume>> {
        self.with_side_copies.iter().filter_map(|name| self.get(name))
    }

    pub fn with_standby_policy(&self) -> impl Iterator<Item = &Arc<Volume>> {
        self.with_standby_policy.iter().filter_map(|name| self.get(name))
    }

    pub(super) fn insert(&mut self, volume: Arc<Volume>) {
        self.add_to_indexes(&volume);
        self.table.insert(volume);
    }

    pub(super) fn remove(&mut self, id: &VolumeName) -> Option<Arc<Volume>> {
        let volume = self.table.remove(id)?;
        self.remove_from_indexes(&volume);
        Some(volume)
    }

    fn add_to_indexes(&mut self, volume: &Volume) {
        if let Some(owner) = &volume.owner {
            self.by_owner.insert(owner, volume.id.clone());
        }
        if let Some(mount) = volume.kind.slot_mount() {
            self.by_service.insert(&mount.service.as_str().into(), (mount.slot, volume.id.clone()));
        }
        for copy in volume.copies() {
            self.by_node.insert(&copy.node, volume.id.clone());
        }
        if volume.standby.is_some() {
            self.with_standby_policy.insert(volume.id.clone());
        }
        if !volume.side_copies.is_empty() {
            self.with_side_copies.insert(volume.id.clone());
        }
    }

    fn remove_from_indexes(&mut self, volume: &Volume) {
        if let Some(owner) = &volume.owner {
            self.by_owner.remove(owner, &volume.id);
        }
        if let Some(mount) = volume.kind.slot_mount() {
            self.by_service.remove(&mount.service.as_str().into(), &(mount.slot, volume.id.clone()));
        }
        for copy in volume.copies() {
            self.by_node.remove(&copy.node, &volume.id);
        }
        self.with_side_copies.remove(&volume.id);
        self.with_standby_policy.remove(&volume.id);
    }
}
