//! Builds a task that is never stored, to apply the rules for tasks to a service that may have none.

use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{Annotations, Meta, Service, ServiceSpec, Slot, Task, TaskState, TaskStatus};

/// Stands for all tasks that may be made from `spec` for this slot.
pub(crate) fn future_task(service: &Service, spec: &ServiceSpec, slot: Slot) -> Task {
    Task {
        // No volume can have this in its name, and no later task mounts a volume that has the id of an earlier one.
        id: "?".into(),
        annotations: Annotations { name: "?".into(), ..Annotations::default() },
        meta: Meta::default(),
        spec: Arc::clone(&spec.task),
        spec_version: service.spec_version,
        service: service.id.clone(),
        slot: if spec.mode.is_global() { Slot(0) } else { slot },
        node: None,
        service_annotations: spec.annotations.clone(),
        status: TaskStatus::new(TaskState::New, "", SystemTime::UNIX_EPOCH),
        desired: TaskState::Running,
        attachments: Vec::new(),
        endpoint: None,
        log_driver: None,
        generic_resources: Vec::new(),
        job_iteration: 0,
        namespace_owner: None,
        swarm_image: None,
        healthy_dependencies: Vec::new(),
    }
}
