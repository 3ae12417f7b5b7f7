//! Counts the tasks that a service should have, in any mode.

use proto::model::{Mode, Service};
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
