//! Looks up volumes.

use std::sync::Arc;

use proto::model::{NodeId, Slot, Volume, VolumeName};

use super::Tables;

impl Tables {
    pub fn volumes_by_owner<'a>(&'a self, stack: &str) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        self.volumes_by_owner.get(&stack.into()).into_iter().flatten().filter_map(|name| self.volume(name))
    }

    /// The host paths that the services of a stack share.
    pub fn host_paths_of<'a>(&'a self, stack: &str) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        let prefix = format!("{stack}:");
        let from_prefix = self.volumes.iter_from(prefix.as_str().into());
        from_prefix.take_while(move |volume| volume.id.as_str().starts_with(&prefix))
    }

    /// The unnamed volumes and host paths of all slots of the service with this name.
    pub fn volumes_by_service<'a>(
        &'a self,
        service: &str,
    ) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        let entries = self.volumes_by_service.get(&service.into()).into_iter().flatten();
        entries.filter_map(|(_, name)| self.volume(name))
    }

    /// Like [`volumes_by_service`](Self::volumes_by_service), for one slot.
    pub fn volumes_by_slot<'a>(
        &'a self,
        service: &str,
        slot: Slot,
    ) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        // Most swarms have none, and the scheduler asks for each task.
        let all = if self.volumes_by_service.is_empty() {
            None
        } else {
            self.volumes_by_service.get(&service.into())
        };
        let from_slot = all.into_iter().flat_map(move |all| all.range((slot, VolumeName::from(""))..));
        from_slot.take_while(move |(of, _)| *of == slot).filter_map(|(_, name)| self.volume(name))
    }

    /// The volumes with a current or former copy on the node.
    pub fn volumes_by_node<'a>(&'a self, node: &NodeId) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        self.volumes_by_node.get(node).into_iter().flatten().filter_map(|name| self.volume(name))
    }

    /// The nodes that have copies of volumes, including removed ones.
    pub fn nodes_of_volumes(&self) -> impl Iterator<Item = &NodeId> {
        self.volumes_by_node.keys()
    }
}
