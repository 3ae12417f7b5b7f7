//! The tasks of each service, in the order of their slots.
//!
//! Unlike the other indexes, this one holds the objects and not their ids. Control loops read whole services, and looking
//! each task up would be most of that work.

use std::sync::Arc;

use imbl::OrdMap;
use proto::model::{ServiceId, Slot, Task, TaskId};

pub(super) type TasksBySlot = OrdMap<(Slot, TaskId), Arc<Task>>;

#[derive(Clone, Default, PartialEq)]
pub(super) struct ServiceTasks(OrdMap<ServiceId, TasksBySlot>);

impl ServiceTasks {
    pub(super) fn get(&self, service: &ServiceId) -> Option<&TasksBySlot> {
        self.0.get(service)
    }

    pub(super) fn insert(&mut self, task: &Arc<Task>) {
        let key = (task.slot, task.id.clone());
        match self.0.get_mut(&task.service) {
            Some(tasks) => drop(tasks.insert(key, Arc::clone(task))),
            None => drop(self.0.insert(task.service.clone(), OrdMap::unit(key, Arc::clone(task)))),
        }
    }

    pub(super) fn remove(&mut self, task: &Task) {
        let Some(tasks) = self.0.get_mut(&task.service) else { return };
        tasks.remove(&(task.slot, task.id.clone()));
        if tasks.is_empty() {
            self.0.remove(&task.service);
        }
    }
}
