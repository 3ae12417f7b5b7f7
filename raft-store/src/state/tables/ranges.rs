//! Lists objects from a given key on, so that a page of a long list costs only its own objects.

use std::sync::Arc;

use proto::model::{ServiceId, Slot, Task, TaskId};

use super::Tables;

impl Tables {
    /// The tasks are in the order of their slots.
    pub fn tasks_by_service_from<'a>(
        &'a self,
        service: &ServiceId,
        start: (Slot, TaskId),
    ) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        let tasks = self.tasks_by_service.get(service).map(|tasks| tasks.range(start..));
        tasks.into_iter().flatten().map(|(_, task)| &task.0)
    }
}
