//! Checks the steps of a token's rollout again when the leader takes them.
//!
//! The request was checked against the state of its time. Since then the token may have removed an admin's
//! service, which the rollout would create anew with the token's configs.

use proto::model::{Rollout, StackService};
use raft_store::{Object, Transaction};

use super::service;
use crate::error::Error;
use crate::rights::Check;

pub(super) fn check_step(tx: &Transaction, rollout: &Rollout, wanted: &StackService) -> Result<(), Error> {
    let Some((grant, step)) = rollout.grant.as_ref().zip(rollout.steps.get(wanted.name())) else {
        return Ok(());
    };

    let mut trial = tx.trial();
    let before = service::apply(&mut trial, wanted, step, rollout.is_rollback)?;
    let current = before.as_ref().map(|service| &*service.spec);
    let after =
        trial.service_by_name(wanted.name()).ok_or_else(|| Error::not_found("service", wanted.name()))?;

    Check::new(&trial, grant).step(current, &after.spec).map_err(Error::Denied)
}

/// `trial` begins the automatic rollback of `failed`, which writes the networks at once.
pub(super) fn check_fallback(trial: &Transaction, failed: &Rollout) -> Result<(), Error> {
    let Some(grant) = &failed.grant else { return Ok(()) };

    let check = Check::new(trial, grant);
    let mut networks = trial.changes().filter(|change| matches!(change.object(), Object::Network(_)));
    networks.try_for_each(|change| check.change(&change)).map_err(Error::Denied)
}
