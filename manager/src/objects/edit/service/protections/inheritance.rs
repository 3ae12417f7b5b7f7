//! Passes the protections of a removed service to the services of its stack that get its requests, so that a stack
//! can be removed service by service, in any order.

use ipnet::IpNet;
use proto::model::{Route, RouteAccess, Service};
use raft_store::Transaction;

use super::routes::weakening;
use super::transition::{is_private, serving};
use crate::error::Error;
use crate::objects::edit;

/// The transaction has removed the service. Returns a warning for each route that it changes.
pub(crate) fn pass_on(tx: &mut Transaction, removed: &Service) -> Result<Vec<String>, Error> {
    let Some(stack) = removed.member_of() else { return Ok(Vec::new()) };

    // Longer paths come first, or they would also inherit from the shorter ones.
    let mut private = Vec::from_iter(removed.spec.routes.iter().filter(|route| is_private(route)));
    private.sort_by_key(|route| route.path.len());

    let mut warnings = Vec::new();
    for old in private.into_iter().rev() {
        let takers = serving(tx, old);
        let shares = Vec::from_iter(takers.iter().map(|(_, route)| *route));
        let can_inherit = takers.iter().all(|(service, route)| {
            // At a longer path, a redirect or `strip-prefix` would cut off more.
            let keeps_paths = route.redirect.is_none() && (!route.strips_prefix || route.path == old.path);
            service.member_of() == Some(stack) && route.host == old.host && keeps_paths
        });
        if !can_inherit || weakening(old, &shares).is_none() {
            continue;
        }

        let heirs = takers.into_iter().map(|(service, route)| (service.clone(), inherited(old, route)));
        for (heir, route) in Vec::from_iter(heirs.filter(|(_, route)| route.check_options().is_ok())) {
            edit::route::add(tx, &heir, &route)?;
            warnings.push(format!(
                "service {} now serves {} with the protections of {}: put them into the stack file to keep them",
                heir.name(),
                old.location(),
                removed.name()
            ));
        }
    }
    Ok(warnings)
}

/// The heir's `own` route at the path of the `old` one, with the protections that it lacks.
fn inherited(old: &Route, own: &Route) -> Route {
    let RouteAccess { allowed, basic_auth, forward_auth, rate_limit, max_body_bytes } = old.access.clone();
    let access = RouteAccess {
        allowed: narrowed(&own.access.allowed, allowed),
        basic_auth: own.access.basic_auth.clone().or(basic_auth),
        forward_auth: own.access.forward_auth.clone().or(forward_auth),
        rate_limit: own.access.rate_limit.or(rate_limit),
        max_body_bytes: own.access.max_body_bytes.or(max_body_bytes),
    };

    let maintenance = own.maintenance.as_ref().or(old.maintenance.as_ref()).cloned();
    Route { path: old.path.clone(), access, maintenance, ..own.clone() }
}

/// Keeps the heir's `own` subnets unless the `old` ones lie within them. An empty list allows all.
fn narrowed(own: &[IpNet], old: Vec<IpNet>) -> Vec<IpNet> {
    let is_within = !old.is_empty() && old.iter().all(|subnet| own.iter().any(|net| net.contains(subnet)));
    if own.is_empty() || is_within { old } else { own.to_vec() }
}
