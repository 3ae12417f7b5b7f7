//! A task's step from NEW to PENDING. The allocator takes it once the task has its addresses, and the
//! orchestrator takes it for a new task that needs none.

use std::time::SystemTime;

use proto::model::{Endpoint, Service, Task, TaskState};

/// Makes a new task PENDING at once if it needs no address, which saves a write.
pub(crate) fn skip_if_unattached(task: &mut Task, service: &Service, now: SystemTime) {
    if task.spec.networks.is_empty() && service.endpoint.ingress.is_none() {
        set_allocated(task, without_virtual_ips(service), now);
    }
}

pub(crate) fn without_virtual_ips(service: &Service) -> Endpoint {
    Endpoint { mode: service.spec.endpoint, virtual_ips: Vec::new(), ..service.endpoint.clone() }
}

pub(crate) fn set_allocated(task: &mut Task, endpoint: Endpoint, now: SystemTime) {
    task.endpoint = Some(endpoint);
    task.status.state = TaskState::Pending;
    task.status.message = "pending task scheduling".into();
    task.status.clear_error();
    task.status.timestamp = now;
}
