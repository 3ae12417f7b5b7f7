//! Takes a failed update back, in the way of `service rollback`: the spec and the previous spec change places.
//!
//! The ports of the previous spec are known only in the transaction, so it is decided here whether the update pauses
//! instead. The tasks of the rollback are planned after the commit.

use std::time::SystemTime;

use proto::model::{Service, TaskId, UpdateState, UpdateStatus};
use raft_store::Transaction;

use crate::infra::audit::rollout_results;
use crate::rules::edit::service::protections;
use crate::rules::protections::rolled_back;
use crate::rules::published_ports::{self, Attempt};
use crate::rules::rights::policy_limits::replaced;
use crate::rules::volumes::project_files;

/// The reason why an update has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    /// Continues the sentence of the status: "due to …".
    pub phrase: String,
    pub task: Option<TaskId>,
}

pub(super) fn apply(tx: &mut Transaction, service: &Service, cause: &Cause, now: SystemTime) {
    let Cause { phrase, task } = cause;
    let status = |state, started_at, message| {
        Some(Box::new(UpdateStatus {
            state,
            started_at,
            completed_at: None,
            message,
            failed_task: task.clone(),
            is_automatic_rollback: state == UpdateState::RollbackStarted,
        }))
    };

    let next = match with_previous_spec(tx, service) {
        Ok((previous, notes)) => {
            replaced::restore_service(tx, &previous.spec);

            let message = [vec![format!("update rolled back {phrase}")], notes].concat().join("; ");
            let message = with_lost_protections(message, &previous);
            Service { update_status: status(UpdateState::RollbackStarted, Some(now), message), ..previous }
        }
        Err(reason) => {
            let started_at = service.update_status.as_ref().and_then(|status| status.started_at);
            let message = format!("update paused {phrase}; it cannot be rolled back: {reason}");
            Service { update_status: status(UpdateState::Paused, started_at, message), ..service.clone() }
        }
    };
    if let Some(status) = &next.update_status {
        rollout_results::record_update(tx, service, status);
    }
    tx.update(next);
}

/// Appends the protections that the rollback has taken from `service`. No response can carry these warnings, but the
/// status reaches the waiting client, the list of problems and the audit log.
pub(super) fn with_lost_protections(message: String, service: &Service) -> String {
    let losses = service.previous_spec.iter().flat_map(|failed| protections::lost(failed, &service.spec));
    losses.fold(message, |message, loss| format!("{message}; {}", loss.warning))
}

/// Also returns a note on each protection that stays. The error is the reason why the service cannot have that spec.
fn with_previous_spec(tx: &mut Transaction, service: &Service) -> Result<(Service, Vec<String>), String> {
    let previous = service.previous_spec.as_ref().ok_or("the service has no previous spec")?;
    let (previous, notes) = rolled_back(tx, service, previous);
    // After scaling in the middle of an update, going back would only undo the scaling.
    if previous.task == service.spec.task
        && previous.ports == service.spec.ports
        && previous.routes == service.spec.routes
    {
        return Err([vec!["the previous spec has the same tasks".into()], notes].concat().join("; "));
    }
    if let Some(config) =
        previous.task.networks.iter().find(|config| tx.networks().get(&config.network).is_none())
    {
        return Err(format!("network {} of the previous spec was removed", config.network));
    }
    project_files::check_unreleased(tx, &previous).map_err(|reason| format!("the previous spec {reason}"))?;
    let policy = tx.cluster().map(|cluster| cluster.spec.task_policy).unwrap_or_default();
    let container = &previous.task.container;
    if (container.has_privileged_process() && !policy.allow_privileged)
        || !(container.devices.is_empty() || policy.allow_devices)
    {
        return Err("the swarm no longer allows the privileges or devices of the previous spec".into());
    }
    let attempt = Attempt { id: rand::random(), is_first: true };
    let endpoint = published_ports::publish(tx, &service.id, &previous, Some(service), attempt);
    let endpoint = endpoint.map_err(|error| error.to_string())?;
    Ok((Service { endpoint, ..service.with_spec(previous) }, notes))
}
