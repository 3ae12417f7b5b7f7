//! Counts the tasks that a service should have, in any mode.

use proto::model::{Mode, Service, ServiceId, TaskState};
use proto::wire::list_service_statuses_response::ServiceStatus;
use raft_store::Tables;

use super::{global, job, stranded};

/// Returns how many tasks the service should have now.
pub fn desired_tasks(view: &Tables, service: &Service) -> u64 {
    if service.is_stopped() {
        return 0;
    }

    match service.spec.mode {
        Mode::Replicated { replicas } => replicas,
        Mode::Global => global::desired_tasks(view, service) as u64,
        Mode::ReplicatedJob { .. } | Mode::GlobalJob => job::desired_tasks(view, service) as u64,
    }
}

/// Returns how many tasks of a service that is no job run on nodes that are not down.
pub fn running_tasks(view: &Tables, service: &Service) -> u64 {
    let load = view.tasks().load().of_service(&service.id);
    load.live - load.starting - stranded::count(view, service) as u64
}

/// The counts that `service ls` shows. A service that does not exist has no tasks.
pub(crate) fn service_status(tables: &Tables, service_id: String) -> ServiceStatus {
    let id = ServiceId::from(service_id.as_str());
    let service = tables.service(&id);
    let desired_tasks = service.map_or(0, |service| desired_tasks(tables, service));
    let present_run = service.and_then(|service| service.job_status.as_ref()).map(|job| job.iteration);
    let mut status = ServiceStatus { service_id, desired_tasks, running_tasks: 0, completed_tasks: 0 };
    if let Some(service) = service.filter(|service| !service.spec.mode.is_job()) {
        return ServiceStatus { running_tasks: running_tasks(tables, service), ..status };
    }
    for task in tables.tasks().by_service(&id) {
        match (task.status.state, task.desired) {
            (TaskState::Running, TaskState::Running | TaskState::Complete) => status.running_tasks += 1,
            (TaskState::Complete, _) if present_run == Some(task.job_iteration) => {
                status.completed_tasks += 1;
            }
            _ => {}
        }
    }
    status
}
