//! Decides which services may split a route, and how much of it each gets. See `docs/internals/switching.md`.

use proto::model::{Route, ServiceId, ServiceSpec};
use raft_store::Tables;

use crate::error::Error;
use crate::rules::validate::route_refusal;

/// Refuses a route that another service has, unless the two can split it.
pub(super) fn check(tables: &Tables, id: &ServiceId, spec: &ServiceSpec, route: &Route) -> Result<(), Error> {
    let stack = spec.annotations.stack();
    let is_joining = tables.routes().shares(route).all(|(service, _)| service.id != *id);

    for (service, other) in tables.routes().shares(route).filter(|(service, _)| service.id != *id) {
        // The services of a stack are applied in any order, so the one without a weight may come last.
        let is_sibling = stack.is_some() && stack == service.spec.annotations.stack();
        let needs_weight = other.weight.is_none() || (is_joining && !is_sibling);

        let remedy = if route.redirect.is_some() || other.redirect.is_some() {
            "a redirect cannot be split, so choose another host name or path"
        } else if needs_weight && route.weight.is_none() {
            "choose another host name or path, or add weight=N to split it"
        } else {
            continue;
        };
        return Err(route_refusal(route, format!("service {:?} has this route: {remedy}", service.name())));
    }
    Ok(())
}

/// Warns that the protections of one share also apply to the requests for the others.
pub(super) fn warning(tables: &Tables, route: &Route) -> Option<String> {
    let mut shares = tables.routes().shares(route);
    let (service, _) =
        shares.find(|(_, other)| other.access != route.access || other.maintenance != route.maintenance)?;
    Some(format!(
        "service {} has other protections for {}: every request must pass both sets, but a protection ends \
         when its service leaves the route. Give all its services the same protections",
        service.name(),
        route.location()
    ))
}

/// The part of the requests that a stored share gets while all shares have ready tasks.
pub(crate) fn fraction(tables: &Tables, route: &Route) -> f64 {
    let weights = Vec::from_iter(tables.routes().shares(route).map(|(_, share)| share.effective_weight()));
    match weights.iter().copied().map(u32::from).sum::<u32>() {
        0 => 1.0 / weights.len() as f64,
        total => f64::from(route.effective_weight()) / f64::from(total),
    }
}
