//! Keeps a stack's token from opening a site that an admin has closed with `allow`, `basic-auth` or `forward-auth`.
//!
//! A limit is stored under the name of a service, but applies to a location. So it also holds if the token moves the
//! route to another service, or adds one with a longer path.

use ipnet::IpNet;
use proto::model::{AccessRole, Grant, Route};
use raft_store::Tables;

use crate::rules::rights::refusal::needs_role;

/// The options that decide who gets in, with those that decide who the client is.
const OPTIONS: [&str; 5] = ["trust", "basic-auth", "forward-auth", "auth-header", "allow"];

/// A location at which a route lets in more than the limit does.
struct Breach {
    limit: Route,
    /// The offending route, moved to that location.
    route: Route,
}

/// Takes over the locations that an admin has added, removed, closed or opened.
pub(super) fn follow(limit: &mut Vec<Route>, old: &[Route], new: &[Route]) {
    limit.retain(|route| at(old, route).is_none() || at(new, route).is_some());

    for route in new {
        if at(old, route).is_none_or(|old| !(is_within(route, old) && is_within(old, route))) {
            limit.retain(|known| !has_same_location(known, route));
            limit.push(Route { request_headers: Vec::new(), ..route.clone() });
        }
    }

    // An open route matters only as an exception.
    let closed = Vec::from_iter(limit.iter().filter(|route| is_closed(route)).cloned());
    limit.retain(|route| route.served_by(&closed).is_some());
}

/// Returns the routes of `old` that `new` loosens.
pub(super) fn loosened(old: &[Route], new: &[Route]) -> Vec<Route> {
    let is_loosened =
        |limit: &&Route| is_closed(limit) && at(new, limit).is_none_or(|it| !is_within(it, limit));
    old.iter().filter(is_loosened).cloned().collect()
}

/// Adds the `saved` routes whose protections the `actual` routes still have.
pub(super) fn restore(limit: &mut Vec<Route>, saved: &[Route], actual: &[Route]) {
    for route in loosened(saved, limit) {
        if at(actual, &route).is_some_and(|actual| is_within(actual, &route)) {
            limit.retain(|known| !has_same_location(known, &route));
            limit.push(route);
        }
    }
}

pub(super) fn check(tables: &Tables, grant: &Grant, current: &[Route], new: &[Route]) -> Result<(), String> {
    let Some(Breach { limit, route }) = breaches(tables, current, new).pop() else { return Ok(()) };

    let options = limit.redacted().options().into_iter().filter(|option| OPTIONS.contains(&option.name));
    let options = Vec::from_iter(options.map(|option| option.to_string())).join(",");
    let what = format!(
        "an admin has limited the route {} to {options}: keep that, also in the stack file, since opening {}",
        limit.location(),
        route.location()
    );
    Err(needs_role(&what, AccessRole::Admin, grant))
}

/// Gives each location of `new` the protections that it lacks.
pub(super) fn confine(tables: &Tables, current: &[Route], new: &mut Vec<Route>) {
    for Breach { limit, mut route } in breaches(tables, current, new) {
        route.tls = limit.tls;
        route.trusted = limit.trusted;
        route.trusted_headers = limit.trusted_headers;
        route.access.allowed = limit.access.allowed;
        route.access.basic_auth = limit.access.basic_auth;
        route.access.forward_auth = limit.access.forward_auth;

        new.retain(|known| !has_same_location(known, &route));
        new.push(route);
    }
}

/// `new` replaces the `current` routes of a service. What is open already may stay open.
fn breaches(tables: &Tables, current: &[Route], new: &[Route]) -> Vec<Breach> {
    if current == new {
        return Vec::new();
    }

    let all = tables.policy_limits().iter().filter(|limit| !super::replaced::is_saved(&limit.id));
    let concerns = |limit: &&Route| new.iter().any(|route| route.host.overlaps(&limit.host));
    let limits = Vec::from_iter(all.flat_map(|limit| &limit.routes).filter(concerns).cloned());

    let breach = |place: &Route| {
        let limit = place.served_by(&limits).filter(|limit| limit.host == place.host)?;
        let route = place.served_by(new).filter(|route| route.redirect.is_none())?;
        let was_as_open = place.served_by(current).is_some_and(|old| is_within(route, old));
        if is_within(route, limit) || was_as_open || is_served_by_another(tables, current, route, place) {
            return None;
        }

        let route = Route { host: place.host.clone(), path: place.path.clone(), ..route.clone() };
        Some(Breach { limit: limit.clone(), route })
    };
    limits.iter().chain(new).filter_map(breach).collect()
}

/// Returns whether another service has a more specific route for `place` than `own`.
fn is_served_by_another(tables: &Tables, current: &[Route], own: &Route, place: &Route) -> bool {
    let Some((_, found)) = tables.routes().find(place.host.as_str(), &place.path) else { return false };
    let both = [found.clone(), own.clone()];
    at(current, found).is_none() && place.served_by(&both).is_some_and(|it| !has_same_location(it, own))
}

/// Returns whether `route` lets in nobody whom `limit` turns away.
fn is_within(route: &Route, limit: &Route) -> bool {
    let access = &route.access;
    let limited = &limit.access;

    let keeps_password = limited.basic_auth.is_none() || access.basic_auth == limited.basic_auth;
    let keeps_server = limited.forward_auth.as_ref().is_none_or(|limit| {
        access.forward_auth.as_ref().is_some_and(|auth| {
            auth.url == limit.url
                && auth.keeps_method == limit.keeps_method
                && limit.headers.iter().all(|name| auth.headers.contains(name))
        })
    });
    // A trusted address can claim to be any client.
    let keeps_addresses = limited.allowed.is_empty()
        || (!access.allowed.is_empty()
            && are_covered(&access.allowed, &limited.allowed)
            && are_covered(&route.trusted, &limit.trusted));

    keeps_password && keeps_server && keeps_addresses
}

fn are_covered(subnets: &[IpNet], wider: &[IpNet]) -> bool {
    subnets.iter().all(|subnet| wider.iter().any(|net| net.contains(subnet)))
}

fn is_closed(route: &Route) -> bool {
    let access = &route.access;
    access.basic_auth.is_some() || access.forward_auth.is_some() || !access.allowed.is_empty()
}

fn at<'a>(routes: &'a [Route], place: &Route) -> Option<&'a Route> {
    routes.iter().find(|route| has_same_location(route, place))
}

fn has_same_location(one: &Route, other: &Route) -> bool {
    one.host == other.host && one.path == other.path
}
