//! The work on volumes that comes before a rollout changes any service: a `checkpoint`, or the `revert` to
//! one. See `docs/internals/stacks.md`.
//!
//! Invariant: in a rollback with data, no service runs until both its spec and all data have gone back.

pub(crate) mod checkpoint;
pub(crate) mod revert;

use proto::model::{DataStep, DataStepKind, OperationId, OperationState, Rollout, VolumeOperation};
use raft_store::Tables;

use super::obsolete;
use crate::error::Error;

/// Returns `None` while the rollout has to wait.
pub(super) fn result(view: &Tables, rollout: &Rollout, step: &DataStep) -> Option<Result<(), String>> {
    let results = Vec::from_iter(step.operations.iter().map(|id| operation_result(view, id)));
    let failure = results.iter().flatten().find(|result| result.is_err()).cloned();
    let is_pending = results.contains(&None);

    let must_wait = match step.kind {
        DataStepKind::Checkpoint => is_pending && failure.is_none(),
        // Only the end of all reverts tells which code fits the data.
        DataStepKind::Revert | DataStepKind::PartialRevert => is_pending || has_old_tasks(view, rollout),
    };
    (!must_wait).then(|| failure.unwrap_or(Ok(())))
}

fn operation_result(view: &Tables, id: &OperationId) -> Option<Result<(), String>> {
    match view.volume_operations().get(id) {
        None => Some(Err(format!("operation {id} is no longer known"))),
        Some(operation) if has_taken_effect(operation) => Some(Ok(())),
        Some(operation) => operation.state.has_ended().then(|| Err(operation.error.clone())),
    }
}

/// A switch writes the outcome. The operation may still fail afterwards, if another stack's service does.
fn has_taken_effect(operation: &VolumeOperation) -> bool {
    operation.state == OperationState::Done || !operation.outcome.is_empty()
}

fn has_old_tasks(view: &Tables, rollout: &Rollout) -> bool {
    let kept = rollout.steps.keys().filter_map(|name| view.services().by_name(name)).map(|it| &it.id);
    let services = kept.chain(&rollout.displaced).chain(&rollout.obsolete.services);
    obsolete::is_stopping(view, &Vec::from_iter(services.cloned()))
}

/// Refuses to start or stop services of a stack whose data may not fit their code.
pub fn check_data_is_settled(view: &Tables, stack: &str) -> Result<(), Error> {
    check_not_reverting(view, stack)?;
    mixed_data(view, stack).map_or(Ok(()), |reason| Err(Error::Precondition(reason)))
}

pub(super) fn check_not_reverting(view: &Tables, stack: &str) -> Result<(), Error> {
    match of(view, stack) {
        Some(step) if step.kind != DataStepKind::Checkpoint && step.failure.is_none() => {
            Err(Error::Precondition(format!(
                "the data of stack {stack} is going back to revision {}: wait for that, which \"swarmctl volume \
                 operation ls\" shows",
                step.revision
            )))
        }
        _ => Ok(()),
    }
}

/// Describes a stack of which only some volumes have gone back.
pub(super) fn mixed_data(view: &Tables, stack: &str) -> Option<String> {
    let revision = of(view, stack).filter(|step| step.kind == DataStepKind::PartialRevert)?.revision;
    Some(format!(
        "only a part of the data of stack {stack} is back at revision {revision}: \"swarmctl stack rollback \
         --with-data {stack} {revision}\" finishes that, and a deploy starts the services on the data as it is"
    ))
}

fn of<'a>(view: &'a Tables, stack: &str) -> Option<&'a DataStep> {
    view.stacks().by_name(stack)?.rollout.data_step.as_ref()
}
