//! Serves the orchestrator's verdict on a service to a client that waits for it.

use proto::stats::convergence::State;
use proto::stats::{self as wire, ConvergenceRequest, Count};

use crate::error::Error;
use crate::features::monitoring::problems::Snapshot;
use crate::rules::tasks::convergence::{Convergence, settled_convergence};
use crate::rules::tasks::count::desired_tasks;

pub(super) fn get(snapshot: &Snapshot, request: &ConvergenceRequest) -> Result<wire::Convergence, Error> {
    let Snapshot { tables, now, .. } = snapshot;
    let id = request.service_id.as_str();
    let service = tables.service(&id.into()).ok_or_else(|| Error::not_found("service", id))?;
    let since = request.since.and_then(|since| since.try_into().ok()).unwrap_or(service.meta.updated_at);

    let mut answer = wire::Convergence { service_version: service.meta.version, ..Default::default() };
    match settled_convergence(tables, service, since.min(*now), *now) {
        Convergence::Progressing { done, total, .. } => answer.slots = Some(Count { healthy: done, total }),
        Convergence::Converged => {
            let total = desired_tasks(tables, service);
            answer.set_state(State::Converged);
            answer.slots = Some(Count { healthy: total, total });
        }
        Convergence::Failed { reason, task } => {
            answer.set_state(State::Failed);
            answer.reason = reason;
            answer.task_id = task.map(|task| task.id.to_string()).unwrap_or_default();
        }
    }
    Ok(answer)
}
