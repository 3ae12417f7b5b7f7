//! Operations on volumes. The unfinished ones are also found in the order of their queue.

use std::ops::Deref;
use std::sync::Arc;
use std::time::SystemTime;

use imbl::OrdSet;
use proto::model::{OperationId, VolumeName, VolumeOperation};

use super::index::Index;
use super::table::Table;

type QueuePosition = (SystemTime, OperationId);

#[derive(Clone, Default)]
pub struct VolumeOperations {
    table: Table<VolumeOperation>,
    unfinished: OrdSet<QueuePosition>,
    unfinished_by_volume: Index<VolumeName, QueuePosition>,
}

impl Deref for VolumeOperations {
    type Target = Table<VolumeOperation>;

    fn deref(&self) -> &Self::Target {
        &self.table
    }
}

impl VolumeOperations {
    pub fn has_unfinished(&self) -> bool {
        !self.unfinished.is_empty()
    }

    /// The oldest first.
    pub fn unfinished(&self) -> impl Iterator<Item = &Arc<VolumeOperation>> {
        self.unfinished.iter().filter_map(|(_, id)| self.get(id))
    }

    /// The unfinished operations on a volume, the oldest first.
    pub fn by_volume<'a>(
        &'a self,
        volume: &VolumeName,
    ) -> impl Iterator<Item = &'a Arc<VolumeOperation>> + use<'a> {
        self.unfinished_by_volume.values(volume).filter_map(|(_, id)| self.get(id))
    }

    pub fn active_on(&self, volume: &VolumeName) -> Option<&Arc<VolumeOperation>> {
        self.by_volume(volume).find(|operation| operation.state.is_active())
    }

    pub(super) fn insert(&mut self, operation: Arc<VolumeOperation>) {
        if !operation.state.has_ended() {
            self.unfinished.insert(position(&operation));
            for volume in &operation.volumes {
                self.unfinished_by_volume.insert(volume, position(&operation));
            }
        }
        self.table.insert(operation);
    }

    pub(super) fn remove(&mut self, id: &OperationId) -> Option<Arc<VolumeOperation>> {
        let operation = self.table.remove(id)?;
        self.unfinished.remove(&position(&operation));
        for volume in &operation.volumes {
            self.unfinished_by_volume.remove(volume, &position(&operation));
        }
        Some(operation)
    }
}

fn position(operation: &VolumeOperation) -> QueuePosition {
    (operation.meta.created_at, operation.id.clone())
}
