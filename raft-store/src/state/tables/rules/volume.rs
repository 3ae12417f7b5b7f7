//! Volumes, which are also found by their owner, their replica and their nodes.

use proto::model::Volume;

use super::Rules;
use crate::state::tables::Tables;

impl Rules for Volume {
    fn add_to_indexes(&self, tables: &mut Tables) {
        if let Some(owner) = &self.owner {
            tables.volumes_by_owner.insert(owner, self.id.clone());
        }
        if let Some(mount) = self.kind.slot_mount() {
            tables.volumes_by_service.insert(&mount.service.as_str().into(), (mount.slot, self.id.clone()));
        }
        self.copies().for_each(|copy| tables.volumes_by_node.insert(&copy.node, self.id.clone()));
    }

    fn remove_from_indexes(&self, tables: &mut Tables) {
        if let Some(owner) = &self.owner {
            tables.volumes_by_owner.remove(owner, &self.id);
        }
        if let Some(mount) = self.kind.slot_mount() {
            tables.volumes_by_service.remove(&mount.service.as_str().into(), &(mount.slot, self.id.clone()));
        }
        self.copies().for_each(|copy| tables.volumes_by_node.remove(&copy.node, &self.id));
    }
}
