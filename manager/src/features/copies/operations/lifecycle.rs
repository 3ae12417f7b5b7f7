//! Starts, retries and ends operations in a transaction.
//!
//! ```text
//! Queued ──▶ Running ──▶ Switching ──▶ Switched ──▶ Done
//!    ▲          │
//!    └──────────┤  a transient failure
//!               ├──▶ Failed
//!               └──▶ Cancelled
//! ```
//!
//! An operation without a switch goes from `Running` to `Done`. Only a switch that replaces data on the same node passes
//! through `Switching`, from where the operation cannot be cancelled.
//!
//! Invariant: only an active operation holds volumes.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use proto::capabilities::Capability;
use proto::model::{
    CopyPurpose, Expiry, Meta, OperationId, OperationKind, OperationState, StackName, VolumeName,
    VolumeOperation,
};
use raft_store::{Tables, Transaction};

use super::describe;
use super::failure::Failure;
use crate::error::Error;
use crate::features::copies::state::choice;
use crate::features::copies::state::group::Group;
use crate::rules::capabilities;
use crate::rules::volumes::{self, holds};

/// The most unfinished operations on one volume.
const MAX_QUEUED: usize = 16;
const MAX_ENDED: usize = 200;

/// With the doubling backoff, these outlast a node's reboot: about 8 minutes.
const MAX_FAILURES: u32 = 10;
const MAX_BACKOFF: Duration = Duration::from_mins(10);
/// Tasks may be waiting for an operation that is past its point of no return.
const MAX_URGENT_BACKOFF: Duration = Duration::from_secs(4);

/// The time in which another operation can continue with the data that an ended one has sent.
const RESUME_TIME: Duration = Duration::from_hours(24);

pub fn start_on(tx: &mut Transaction, group: &Group, kind: OperationKind) -> Result<OperationId, Error> {
    let id = start(tx, group.stack.clone(), group.volumes.clone(), kind)?;
    group.pin(tx);
    Ok(id)
}

pub fn start(
    tx: &mut Transaction,
    stack: Option<StackName>,
    volumes: Vec<VolumeName>,
    kind: OperationKind,
) -> Result<OperationId, Error> {
    capabilities::check(tx, Capability::VolumeCopies)?;
    choice::check_made(tx, &volumes)?;
    if let Some(name) =
        volumes.iter().find(|name| tx.volume_operations().by_volume(name).count() >= MAX_QUEUED)
    {
        return Err(Error::Precondition(format!(
            "volume {name} already has {MAX_QUEUED} unfinished operations: see \"swarmctl volume operation ls\""
        )));
    }

    let id = OperationId::from_random(rand::random());
    tx.create(VolumeOperation {
        id: id.clone(),
        meta: Meta::default(),
        stack,
        volumes,
        kind,
        state: OperationState::Queued,
        failures: 0,
        error: String::new(),
        retry_at: None,
        outcome: String::new(),
    });
    Ok(id)
}

/// Stops the tasks in the transaction that starts the operation. None starts before its switch or its end.
pub fn hold_at_once(tx: &mut Transaction, id: &OperationId) -> Result<(), Error> {
    let operation = unfinished(tx, id).ok_or_else(|| Error::not_found("operation", id))?;
    operation.volumes.iter().try_for_each(|name| check_idle(tx, name))?;

    holds::impose(tx, &operation);
    edit(tx, id, |operation| operation.state = OperationState::Switching);
    Ok(())
}

/// Refuses a change that would take a volume away from under its active operation.
pub fn check_idle(view: &Tables, name: &VolumeName) -> Result<(), Error> {
    let Some(operation) = view.volume_operations().active_on(name) else { return Ok(()) };
    Err(Error::Precondition(format!(
        "the {} is under way: wait for it, or run \"swarmctl volume operation cancel {}\"",
        describe::title(view, operation),
        operation.id
    )))
}

pub fn unfinished(view: &Tables, id: &OperationId) -> Option<Arc<VolumeOperation>> {
    view.volume_operations().get(id).filter(|operation| !operation.state.has_ended()).cloned()
}

/// Does nothing if the operation has ended.
pub fn edit(tx: &mut Transaction, id: &OperationId, change: impl FnOnce(&mut VolumeOperation)) {
    if let Some(mut operation) = unfinished(tx, id).map(Arc::unwrap_or_clone) {
        change(&mut operation);
        tx.update(operation);
    }
}

/// Gives a queued operation its volumes, and makes room for it in the history.
pub(crate) fn activate(tx: &mut Transaction, id: &OperationId) {
    let mut ended = Vec::from_iter(tx.volume_operations().iter().filter(|it| it.state.has_ended()).cloned());
    ended.sort_by_key(|operation| Reverse(operation.meta.updated_at));
    ended.iter().skip(MAX_ENDED - 1).for_each(|operation| tx.remove(&operation.id));

    edit(tx, id, |operation| operation.state = OperationState::Running);
}

/// Lets the tasks run again, and other operations have the volumes.
pub(super) fn requeue(tx: &mut Transaction, operation: &VolumeOperation) {
    holds::lift(tx, operation);
    edit(tx, &operation.id, |operation| operation.state = OperationState::Queued);
}

/// Decides what follows a failed attempt.
pub(crate) fn fail(tx: &mut Transaction, operation: &VolumeOperation, failure: &Failure) {
    let is_permanent = matches!(failure, Failure::Permanent(_));
    let is_hopeless = is_permanent || operation.failures + 1 >= MAX_FAILURES;
    let is_drain = operation.drained_node().is_some();

    match operation.state {
        OperationState::Switching | OperationState::Switched if !is_permanent => {
            retry_later(tx, operation, failure, MAX_URGENT_BACKOFF);
        }
        OperationState::Running if is_drain && is_hopeless && holds::is_imposed(tx, operation) => {
            pause(tx, operation, failure);
        }
        // A drain never ends by failing, because its tasks would then leave the node without their data.
        OperationState::Queued | OperationState::Running if is_drain || !is_hopeless => {
            requeue(tx, operation);
            retry_later(tx, operation, failure, MAX_BACKOFF);
        }
        _ => end(tx, &operation.id, OperationState::Failed, &failure.to_string()),
    }
}

/// Uses up the attempts of an operation that would stop its tasks in vain with each further one.
fn pause(tx: &mut Transaction, operation: &VolumeOperation, failure: &Failure) {
    requeue(tx, operation);
    edit(tx, &operation.id, |operation| {
        operation.failures = MAX_FAILURES;
        operation.error = failure.to_string();
        operation.retry_at = None;
    });
}

fn retry_later(tx: &mut Transaction, operation: &VolumeOperation, failure: &Failure, longest: Duration) {
    let backoff = Duration::from_secs(2_u64.saturating_pow(operation.failures));
    let retry_at = tx.now() + backoff.min(longest);
    edit(tx, &operation.id, |operation| {
        operation.failures += 1;
        operation.error = failure.to_string();
        operation.retry_at = Some(retry_at);
    });
}

/// Cancels the operations on these volumes, even those past their point of no return.
pub fn cancel_all(tx: &mut Transaction, volumes: &[VolumeName], reason: &str) {
    let operations = volumes.iter().flat_map(|name| tx.volume_operations().by_volume(name));
    for operation in Vec::from_iter(operations.cloned()) {
        cancel(tx, &operation, reason);
    }
}

/// After its switch an operation has done its work, so it only stops waiting for the services.
pub fn cancel(tx: &mut Transaction, operation: &VolumeOperation, reason: &str) {
    match operation.state {
        OperationState::Switched => end(tx, &operation.id, OperationState::Done, ""),
        _ => end(tx, &operation.id, OperationState::Cancelled, reason),
    }
}

pub(crate) fn end(tx: &mut Transaction, id: &OperationId, state: OperationState, error: &str) {
    let Some(operation) = unfinished(tx, id) else { return };
    holds::lift(tx, &operation);

    let expires_at = tx.now() + RESUME_TIME;
    for name in &operation.volumes {
        volumes::edit::change(tx, name, |volume| {
            for copy in volume.side_copies.iter_mut().filter(|copy| copy.purpose == CopyPurpose::Incoming) {
                if copy.expiry == Expiry::Never {
                    copy.expiry = Expiry::At(expires_at);
                }
            }
        });
    }

    edit(tx, id, |operation| {
        operation.state = state;
        operation.error = error.into();
        operation.retry_at = None;
    });
}
