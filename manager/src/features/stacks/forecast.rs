//! Tells what the rollout that a transaction begins will do, so that it can be checked and recorded with the
//! request.

use std::sync::Arc;

use proto::model::{RolloutState, Stack};
use raft_store::{Change, Object, ObjectId, Transaction};

use super::kind::Kind;
use super::scratch;
use crate::error::Error;

/// Returns the stack whose rollout this change begins.
pub(crate) fn begun_rollout(change: &Change) -> Option<&Arc<Stack>> {
    match (&change.before, &change.after) {
        (Some(Object::Stack(old)), Some(Object::Stack(new))) if old.rollout.number == new.rollout.number => {
            None
        }
        (_, Some(Object::Stack(new))) => Some(new),
        _ => None,
    }
}

/// Returns one change for each service of the rollout, even if it stays the same, and one for each object
/// that is removed at the end.
pub(crate) fn forecast(tx: &Transaction, stack: &Stack) -> Result<Vec<Change>, Error> {
    let rollout = &stack.rollout;
    let mut changes = Vec::new();

    if rollout.state == RolloutState::Deploying
        && let Some(revision) = tx.revisions().get(&stack.revision_id(stack.revision()))
    {
        let mut trial = scratch::copy(tx, rollout, &revision.spec.services);
        for wanted in &revision.spec.services {
            let name = wanted.name();
            let step = rollout.steps.get(name).ok_or_else(|| Error::not_found("service", name))?;
            // An edit leaves most services alone.
            if step.state.has_ended() {
                continue;
            }

            let before = scratch::apply(&mut trial, wanted, step, Kind::of(rollout))?;
            let after = trial.services().by_name(name).ok_or_else(|| Error::not_found("service", name))?;
            changes.push(Change {
                before: before.map(Object::Service),
                after: Some(Object::Service(after.clone())),
            });
        }
    }

    let services = rollout.obsolete.services.iter().map(ObjectId::from);
    let networks = rollout.obsolete.networks.iter().map(ObjectId::from);
    let removed = services.chain(networks).filter_map(|id| tx.get(&id));
    changes.extend(removed.map(|object| Change { before: Some(object), after: None }));
    Ok(changes)
}
