//! Delays the start of a task until this node sends connections to the services that it depends on.
//!
//! The managers release the task as soon as these are healthy. That news and the directory travel on different streams, so without
//! this the task's first connection could be refused.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use proto::model::ServiceId;

use super::RunnerContext;
use crate::task::assigned::AssignedTask;
use crate::task_network::sandbox_key;

/// The dependency may have failed meanwhile, or be optional.
const TIMEOUT: Duration = Duration::from_secs(10);
const PAUSES: ExponentialBuilder = backoff::between(Duration::from_millis(5), Duration::from_millis(100));

pub(super) async fn until_reachable(context: &RunnerContext, assigned: &AssignedTask) {
    let mut pauses = PAUSES.build();
    let waiting = async {
        for service in &assigned.task.healthy_dependencies {
            while !is_reachable(context, assigned, service).await {
                backoff::sleep(&mut pauses).await;
            }
        }
    };
    if tokio::time::timeout(TIMEOUT, waiting).await.is_err() {
        tracing::warn!(task = %assigned.id(), "starting a task that does not reach all its dependencies");
    }
}

async fn is_reachable(context: &RunnerContext, assigned: &AssignedTask, service: &ServiceId) -> bool {
    for network in assigned.network.networks() {
        let state = context.networks.sandbox_state(&sandbox_key(assigned.id()), Some(network)).await;
        let in_kernel = state.and_then(|state| state.directory).map(|directory| directory.in_kernel);
        if in_kernel
            .is_some_and(|endpoints| endpoints.of_service(service).any(|(_, endpoint)| endpoint.ready))
        {
            return true;
        }
    }
    false
}
