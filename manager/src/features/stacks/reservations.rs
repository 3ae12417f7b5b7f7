//! Gives protected routes to their services before the steps of a rollout. See `docs/internals/switching.md`.
//!
//! Invariant: while a protected path waits for its service, its requests never fall to an open route.

use std::collections::BTreeSet;

use proto::model::{Effect, Rollout, RolloutState, Route, Service, StackService, StepState};
use raft_store::{Tables, Transaction};

use super::interim;
use super::switches::{self, covers};
use crate::error::Error;

/// The transaction has just removed the rollout's displaced services.
pub(super) fn make(tx: &mut Transaction, rollout: &Rollout, services: &[StackService]) -> Result<(), Error> {
    let mut locations = left_by_displaced(tx, rollout, services);
    locations.extend(above_dropped_routes(tx, rollout, services));
    locations.extend(below_new_routes(tx, rollout, services));
    if locations.is_empty() {
        return Ok(());
    }

    for wanted in services {
        let is_needed = wanted.spec.routes.iter().any(|route| locations.contains(&route.location()));
        if is_needed && tx.services().by_name(wanted.name()).is_none() {
            create_stopped(tx, rollout, services, wanted)
                .map_err(|error| error.about("service", wanted.name()))?;
        }
    }
    switches::make_now(tx, rollout, services, &locations)
}

/// Returns whether the service only holds its routes so far. Its predecessor may still be writing to its volumes.
pub(super) fn awaits_step(tables: &Tables, service: &Service) -> bool {
    let stack = service.member_of().and_then(|stack| tables.stacks().by_name(stack));
    let rollout = stack.map(|stack| &stack.rollout).filter(|rollout| rollout.is_in_progress());
    let step = rollout.and_then(|rollout| rollout.steps.get(service.name()));

    step.is_some_and(|step| step.effect == Effect::Create && step.state == StepState::Waiting)
}

/// Refuses to start a service that [awaits its step](awaits_step), or its removal. Any update would start it.
pub(crate) fn check_may_start(tables: &Tables, service: &Service) -> Result<(), Error> {
    let stack = service.member_of().and_then(|stack| tables.stacks().by_name(stack));
    if let Some(stack) = stack.filter(|stack| stack.rollout.state == RolloutState::Removing) {
        return Err(Error::Precondition(format!(
            "stack {} is being removed: deploy it again when its tasks have stopped",
            stack.id
        )));
    }
    if awaits_step(tables, service) {
        return Err(Error::Precondition(format!(
            "service {} is new, and the running deploy will start it: try again when that has ended",
            service.name()
        )));
    }
    Ok(())
}

/// The protected locations of the displaced services. One that the revision drops is replaced by all that cover it.
fn left_by_displaced(tx: &Transaction, rollout: &Rollout, services: &[StackService]) -> BTreeSet<String> {
    let displaced = rollout.displaced.iter().filter_map(|id| tx.base().service(id));
    let protected = displaced.flat_map(|service| &service.spec.routes).filter(|route| route.is_protected());

    let mut locations = BTreeSet::new();
    for left in protected {
        let location = left.location();
        if routes(services).any(|(_, route)| route.location() == location) {
            locations.insert(location);
        } else {
            locations.extend(covering(tx, services, left).map(|(_, route)| route.location()));
        }
    }
    locations
}

/// The locations at which another service would get a protected path that a step drops.
fn above_dropped_routes(tables: &Tables, rollout: &Rollout, services: &[StackService]) -> BTreeSet<String> {
    let mut locations = BTreeSet::new();
    for (giver, dropped) in switches::dropped_protections(tables, services) {
        let above = covering(tables, services, dropped).filter(|(owner, _)| *owner != giver);
        locations.extend(above.map(|(_, route)| route.location()));
    }

    // A switch keeps the dropped routes as its guards.
    for switch in switches::pending(tables, rollout, services) {
        locations.remove(&switch.location);
    }
    locations
}

/// The new protected locations that a new route of another service covers.
fn below_new_routes(tables: &Tables, rollout: &Rollout, services: &[StackService]) -> Vec<String> {
    if rollout.steps.values().all(|step| step.effect == Effect::Create) {
        return Vec::new();
    }

    let is_new = |route| tables.routes().shares(route).next().is_none();
    let added = Vec::from_iter(routes(services).filter(|(_, route)| is_new(route)));

    let protected = added.iter().filter(|(_, route)| route.is_protected());
    let covered = protected
        .filter(|(owner, route)| added.iter().any(|(other, above)| other != owner && covers(above, route)));
    covered.map(|(_, route)| route.location()).collect()
}

/// The revision's routes, each with the name of its service.
fn routes(services: &[StackService]) -> impl Iterator<Item = (&str, &Route)> {
    services.iter().flat_map(|service| service.spec.routes.iter().map(|route| (service.name(), route)))
}

/// The stored and the declared routes that match the location of `path`, each with the name of its service.
fn covering<'a>(
    tables: &'a Tables,
    services: &'a [StackService],
    path: &'a Route,
) -> impl Iterator<Item = (&'a str, &'a Route)> {
    let stored = tables.routes().iter().map(|(service, route)| (service.name(), route));
    stored.chain(routes(services)).filter(|(_, route)| covers(route, path))
}

/// The service's step starts it, as any update does.
fn create_stopped(
    tx: &mut Transaction,
    rollout: &Rollout,
    services: &[StackService],
    wanted: &StackService,
) -> Result<(), Error> {
    let name = wanted.name();
    let step = rollout.steps.get(name).ok_or_else(|| Error::not_found("service", name))?;
    interim::apply(tx, rollout, services, wanted, step)?;

    let created = tx.services().by_name(name).ok_or_else(|| Error::not_found("service", name))?;
    tx.update(Service { stopped_at: Some(tx.now()), ..Service::clone(created) });
    Ok(())
}
