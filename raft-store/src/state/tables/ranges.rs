//! Lists objects from a given key on, so that a page of a long list costs only its own objects.

use std::sync::Arc;

use proto::model::{Node, NodeId, Service, ServiceId, Slot, Task, TaskId};

use super::Tables;

impl Tables {
    pub fn nodes_from(&self, start: NodeId) -> impl Iterator<Item = &Arc<Node>> {
        self.objects.nodes.range(start..).map(|(_, node)| node)
    }

    pub fn services_from(&self, start: ServiceId) -> impl Iterator<Item = &Arc<Service>> {
        self.objects.services.range(start..).map(|(_, service)| service)
    }

    pub fn tasks_from(&self, start: TaskId) -> impl Iterator<Item = &Arc<Task>> {
        self.objects.tasks.range(start..).map(|(_, task)| task)
    }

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
