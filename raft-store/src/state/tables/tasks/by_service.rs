//! The tasks of each service, in the order of their slots.
//!
//! Unlike the other indexes, this one holds the objects and not their ids. Control loops read whole services, and looking
//! each task up would be most of that work.

use std::sync::Arc;

use imbl::OrdMap;
use proto::model::{ServiceId, Slot, Task, TaskId};

pub(crate) type TasksBySlot = OrdMap<(Slot, TaskId), SharedTask>;

/// Two versions of the tables share most tasks, so a comparison checks the pointers first.
#[derive(Clone)]
pub(crate) struct SharedTask(pub(super) Arc<Task>);

impl PartialEq for SharedTask {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct ServiceTasks(OrdMap<ServiceId, TasksBySlot>);

impl ServiceTasks {
    pub(super) fn get(&self, service: &ServiceId) -> Option<&TasksBySlot> {
        self.0.get(service)
    }

    pub(super) fn services(&self) -> impl Iterator<Item = &ServiceId> {
        self.0.keys()
    }

    pub(super) fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.0.values().flat_map(OrdMap::values).map(|task| &task.0)
    }

    /// Both are forms of one task, which never changes its service or slot.
    pub(super) fn replace(&mut self, before: Option<&Arc<Task>>, after: Option<&Arc<Task>>) {
        match (before, after) {
            (_, Some(after)) => self.insert(after),
            (Some(before), None) => self.remove(before),
            (None, None) => {}
        }
    }

    fn insert(&mut self, task: &Arc<Task>) {
        let key = (task.slot, task.id.clone());
        self.0.entry(task.service.clone()).or_default().insert(key, SharedTask(Arc::clone(task)));
    }

    fn remove(&mut self, task: &Task) {
        let Some(tasks) = self.0.get_mut(&task.service) else { return };
        tasks.remove(&(task.slot, task.id.clone()));
        if tasks.is_empty() {
            self.0.remove(&task.service);
        }
    }
}
