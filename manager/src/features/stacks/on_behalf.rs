//! Checks the steps of a token's rollout again when the leader takes them.
//!
//! The request was checked against the state of its time. Since then the token may have removed an admin's
//! service, which the rollout would create anew with the token's configs.

use proto::model::{Grant, POLICY_OPTION, Rollout, Stack, StackName, StackService, StackSpec};
use raft_store::{Object, Tables, Transaction};

use super::kind::Kind;
use super::{default_policies, scratch};
use crate::error::Error;
use crate::features::admission::Check;
use crate::rules::edit;
use crate::rules::rights::policy_limits;

pub(super) fn check_step(
    tx: &Transaction,
    rollout: &Rollout,
    services: &[StackService],
    wanted: &StackService,
) -> Result<(), Error> {
    let Some(grant) = &rollout.grant else { return Ok(()) };
    let Some(step) = rollout.steps.get(wanted.name()) else { return Ok(()) };

    let mut trial = scratch::copy(tx, rollout, services);
    let before = scratch::apply(&mut trial, wanted, step, Kind::of(rollout))?;
    let current = before.as_ref().map(|service| &*service.spec);
    let after =
        trial.services().by_name(wanted.name()).ok_or_else(|| Error::not_found("service", wanted.name()))?;

    Check::new(&trial, grant).step(current, &after.spec).map_err(Error::Denied)
}

/// Fits the networks of an automatic rollback into the token's policy limits, since a refusal would leave the
/// failed deploy in place. Returns a warning for each one that differs from its revision.
pub(super) fn confine_fallback(tables: &Tables, stack: &Stack, target: &mut StackSpec) -> Vec<String> {
    let Some(grant) = &stack.rollout.grant else { return Vec::new() };

    let mut warnings = Vec::new();
    let planned = default_policies::plan(tables, stack.id.as_str(), &target.networks).networks;
    for (declared, planned) in target.networks.iter_mut().zip(&planned) {
        if let Some(network) = tables.networks().by_name(&planned.annotations.name)
            && planned.driver.options.contains_key(POLICY_OPTION)
            && policy_limits::check_network(tables, grant, Some(&network.spec), planned).is_err()
        {
            declared.driver.options.insert(POLICY_OPTION.into(), network.spec.default_policy().name().into());
            let name = network.name();
            warnings.push(format!(
                "the policy of network {name} is not rolled back, because an admin has limited it"
            ));
        }
    }
    warnings
}

/// Checks what the leader writes before the steps of `rollout`, or of its automatic rollback: the networks, and the
/// services that reserve routes.
pub(super) fn check_beginning(trial: &Transaction, rollout: &Rollout) -> Result<(), Error> {
    let Some(grant) = &rollout.grant else { return Ok(()) };
    let check = Check::new(trial, grant);

    for change in trial.changes() {
        let allowed = match change.object() {
            Object::Network(_) => check.change(&change),
            Object::Service(service) if change.before.is_none() => check.step(None, &service.spec),
            _ => Ok(()),
        };
        allowed.map_err(Error::Denied)?;
    }
    Ok(())
}

/// Closes what the leader's work on a rollout has just opened. An admin may have tightened a protection since the request
/// that ends it was checked.
pub(super) fn keep_routes_closed(tx: &mut Transaction, stack: &StackName, grant: &Grant) {
    let mut warnings = Vec::new();
    for breach in policy_limits::routes::breaches(tx, grant, &[]) {
        let Some(service) = tx.services().by_name(&breach.service).cloned() else { continue };
        let route = breach.closed_route();
        let location = route.location();

        edit::route::remove(tx, &service, &location);
        let Some(service) = tx.service(&service.id).cloned() else { continue };
        warnings.push(match edit::route::add(tx, &service, &route) {
            Ok(()) => format!("the route {location} keeps the protections that an admin has given it: add them to the stack file"),
            Err(error) => format!("the route {location} is removed, since it cannot keep an admin's protections: {error}"),
        });
    }

    if let Some(stack) = tx.stacks().by_name(stack.as_str()).filter(|_| !warnings.is_empty()) {
        let mut stack = Stack::clone(stack);
        stack.rollout.warnings.extend(warnings);
        tx.update(stack);
    }
}
