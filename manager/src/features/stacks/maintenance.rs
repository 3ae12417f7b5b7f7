//! Keeps the maintenance that was begun by hand through deploys and rollbacks. See `docs/internals/switching.md`.
//!
//! Invariant: a rollout ends only the maintenance that a revision has declared.

use std::borrow::Cow;

use proto::model::{Annotations, RolloutState, Route, ServiceSpec, StackService};
use raft_store::{Tables, Transaction};

use super::history;

/// Returns the service with the manual maintenance of its routes.
pub(super) fn keep<'a>(tx: &Transaction, wanted: &'a StackService) -> Cow<'a, StackService> {
    let mut service = Cow::Borrowed(wanted);
    for (index, route) in wanted.spec.routes.iter().enumerate() {
        if let Some(kept) = kept_route(tx, &wanted.spec.annotations, route) {
            service.to_mut().spec.routes[index] = kept;
        }
    }
    service
}

/// Returns a route of the service `owner` with its manual maintenance, if it has any.
pub(super) fn kept_route(tx: &Transaction, owner: &Annotations, wanted: &Route) -> Option<Route> {
    if wanted.maintenance.is_some() {
        return None;
    }
    let stack = owner.stack()?;

    // The transaction may already have taken a moving route from its old service.
    let before = tx.base();
    let shares = before.routes().shares(wanted);
    let closed =
        shares.filter(|(service, share)| share.maintenance.is_some() && service.member_of() == Some(stack));
    let (_, stored) = closed.max_by_key(|(service, _)| service.name() == owner.name)?;

    let kept = Route { maintenance: stored.maintenance.clone(), ..wanted.clone() };
    (!is_declared(before, stack, &wanted.location()) && kept.check_options().is_ok()).then_some(kept)
}

/// Looks back to the last successful revision, since a failed rollout may not have reached the route.
fn is_declared(tables: &Tables, stack: &str, location: &str) -> bool {
    let Some(stack) = tables.stacks().by_name(stack) else { return false };

    for (revision, status) in history::revisions(tables, stack) {
        let mut routes = revision.spec.services.iter().flat_map(|service| &service.spec.routes);
        if routes.any(|route| route.maintenance.is_some() && route.location() == location) {
            return status.description != history::TAKEN_OVER;
        }
        if status.state == RolloutState::Deployed {
            break;
        }
    }
    false
}

/// Returns the `actual` spec without the maintenance of the routes that are `declared` as open.
pub(super) fn without_manual(actual: &ServiceSpec, declared: &ServiceSpec) -> ServiceSpec {
    let mut spec = actual.clone();
    for route in spec.routes.iter_mut().filter(|route| is_added(route, declared)) {
        route.maintenance = None;
    }
    spec
}

pub(super) fn warnings(applied: &ServiceSpec, declared: &ServiceSpec) -> Vec<String> {
    let kept = applied.routes.iter().filter(|route| is_added(route, declared)).map(Route::location);
    Vec::from_iter(kept.map(|location| {
        format!("{location} stays in maintenance: \"swarmctl route maintenance off '{location}'\" ends it")
    }))
}

fn is_added(route: &Route, declared: &ServiceSpec) -> bool {
    route.maintenance.is_some()
        && declared
            .routes
            .iter()
            .any(|open| open.maintenance.is_none() && open.location() == route.location())
}
