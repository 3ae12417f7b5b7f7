//! Keeps a stack's token from opening a site that an admin has closed with `allow`, a login or a maintenance.
//!
//! A limit is stored under the name of a service, but applies to a location. So it compares who serves that location
//! before and after a change, whichever services come, go or share it.

use std::collections::BTreeSet;

use proto::model::{AccessRole, Grant, Route, Service, Tls};
use raft_store::{Change, Object, Transaction};

use super::SAVED;
use crate::rules::protections::Gate;
use crate::rules::rights::refusal::needs_role;
use crate::rules::routes::are_covered;

/// The options that decide who gets in, with those that decide who the client is.
const OPTIONS: [&str; 8] = [
    "trust",
    "basic-auth",
    "forward-auth",
    "auth-header",
    "auth-keep-method",
    "allow",
    "maintenance",
    "maintenance-allow",
];

/// A location at which a service would let in more than the limit does.
pub(crate) struct Breach {
    pub service: String,
    limit: Route,
    /// The service's route, moved to that location.
    route: Route,
}

/// Some routes of a swarm. `owners` has the name of each one's service.
#[derive(Default)]
struct Served {
    routes: Vec<Route>,
    owners: Vec<String>,
}

/// Takes over the locations that an admin has added, removed, closed or opened.
pub(super) fn follow(limit: &mut Vec<Route>, old: &[Route], new: &[Route]) {
    limit.retain(|route| at(old, route).is_none() || at(new, route).is_some());

    for route in new {
        let is_changed =
            |gate: Gate| at(old, route).is_none_or(|old| !(gate.holds(route, old) && gate.holds(old, route)));
        if !Gate::ALL.into_iter().any(is_changed) {
            continue;
        }

        // The options that the admin has left alone may be the token's own.
        let known = route.served_by(limit).filter(|known| known.host == route.host);
        let mut entry = Route { access: Default::default(), maintenance: None, ..without_credentials(route) };
        for gate in Gate::ALL {
            if let Some(source) = if is_changed(gate) { Some(route) } else { known } {
                gate.copy(source, &mut entry);
            }
        }
        limit.retain(|known| !has_same_location(known, route));
        limit.push(entry);
    }

    // An open route matters only as an exception.
    let closed = Vec::from_iter(limit.iter().filter(|route| is_closed(route)).cloned());
    limit.retain(|route| route.served_by(&closed).is_some());
}

/// Ties the location to its list of users, since a list with another name would bring removed ones back.
pub(super) fn pin_users(limit: &mut Vec<Route>, route: &Route) {
    let known = at(limit, route).map(|known| (known.access.clone(), known.maintenance.clone()));
    let (access, maintenance) = known.unwrap_or_default();
    let mut pinned = Route { access, maintenance, ..without_credentials(route) };
    pinned.access.basic_auth.clone_from(&route.access.basic_auth);

    limit.retain(|known| !has_same_location(known, route));
    limit.push(pinned);
}

fn without_credentials(route: &Route) -> Route {
    Route { request_headers: Vec::new(), ..route.clone() }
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

/// Returns what the transaction opens, together with the `coming` changes of a rollout. What is open already may stay so.
pub(crate) fn breaches(tx: &Transaction, grant: &Grant, coming: &[Change]) -> Vec<Breach> {
    let limits = if grant.is_for_whole_swarm() { Vec::new() } else { touched_limits(tx, coming) };
    if limits.is_empty() {
        return Vec::new();
    }

    let is_coming = |service: &Service| services(coming).any(|other| other.id == service.id);
    let staying = tx.services().iter().map(|service| &**service).filter(|service| !is_coming(service));
    let arriving =
        coming.iter().filter_map(|change| change.after.as_ref()?.as_service()).map(|service| &**service);
    let before = Served::of(tx.base().services().iter().map(|service| &**service), &limits, grant);
    let after = Served::of(staying.chain(arriving), &limits, grant);

    let mut seen = BTreeSet::new();
    let places = limits.iter().chain(&after.routes).filter(|place| seen.insert(place.location()));
    places.filter_map(|place| breach_at(place, &limits, &before, &after)).collect()
}

/// The limits of the host names whose routes change.
fn touched_limits(tx: &Transaction, coming: &[Change]) -> Vec<Route> {
    let written = Vec::from_iter(tx.changes());
    let routes = services(&written).chain(services(coming)).flat_map(|service| &service.spec.routes);
    let hosts = BTreeSet::from_iter(routes.map(|route| &route.host));
    if hosts.is_empty() {
        return Vec::new();
    }

    let limits = tx.policy_limits().iter().filter(|limit| !limit.id.as_str().starts_with(SAVED));
    let routes = limits.flat_map(|limit| &limit.routes);
    routes.filter(|limit| hosts.iter().any(|host| host.overlaps(&limit.host))).cloned().collect()
}

fn services(changes: &[Change]) -> impl Iterator<Item = &Service> {
    let objects = changes.iter().flat_map(|change| change.before.iter().chain(&change.after));
    objects.filter_map(Object::as_service).map(|service| &**service)
}

/// A request must pass the protections of all shares of a route, so one strict share is enough.
fn breach_at(place: &Route, limits: &[Route], before: &Served, after: &Served) -> Option<Breach> {
    let limit = place.served_by(limits).filter(|limit| limit.host == place.host)?;
    let old = before.shares(place);
    let new = after.shares(place);
    let &(service, route) = new.iter().find(|(_, route)| route.redirect.is_none())?;

    let keeps = |protected: &Route| new.iter().any(|(_, route)| is_within(route, protected));
    let was_as_open = !old.is_empty() && old.iter().all(|(_, old)| keeps(old));
    // The wildcard of another service is another site.
    let is_same_site = route.host == place.host || old.iter().any(|(owner, _)| *owner == service);
    if keeps(limit) || was_as_open || !is_same_site {
        return None;
    }

    let route = Route { host: place.host.clone(), path: place.path.clone(), ..route.clone() };
    Some(Breach { service: service.into(), limit: limit.clone(), route })
}

impl Served {
    /// The routes of the token's services that could get requests for the `limits`.
    fn of<'a>(services: impl Iterator<Item = &'a Service>, limits: &[Route], grant: &Grant) -> Self {
        let mut served = Self::default();
        for service in services.filter(|service| grant.covers(service.spec.annotations.stack())) {
            for route in &service.spec.routes {
                if route.host.is_catch_all() || limits.iter().any(|limit| limit.host.overlaps(&route.host)) {
                    served.routes.push(route.clone());
                    served.owners.push(service.name().into());
                }
            }
        }
        served
    }

    fn shares(&self, place: &Route) -> Vec<(&str, &Route)> {
        let Some(serving) = place.served_by(&self.routes) else { return Vec::new() };
        let all = self.owners.iter().map(String::as_str).zip(&self.routes);
        all.filter(|(_, route)| has_same_location(route, serving)).collect()
    }
}

impl Breach {
    pub fn refusal(&self, grant: &Grant) -> String {
        let options =
            self.limit.redacted().options().into_iter().filter(|option| OPTIONS.contains(&option.name));
        let options = Vec::from_iter(options.map(|option| option.to_string())).join(",");
        let trusts_more =
            !self.limit.access.allowed.is_empty() && !are_covered(&self.route.trusted, &self.limit.trusted);
        let trust = if trusts_more { ", without a further trust=" } else { "" };
        let tls = if exposes_login(&self.route, &self.limit) { ", over TLS" } else { "" };

        let what = format!(
            "an admin has limited the route {} to {options}{trust}{tls}: keep that, also in the stack file, or let an admin \
             make this change, since opening {} in service {}",
            self.limit.location(),
            self.route.location(),
            self.service
        );
        needs_role(&what, AccessRole::Admin, grant)
    }

    /// The route with the protections that it lacks.
    pub fn closed_route(self) -> Route {
        let Self { limit, mut route, .. } = self;
        for gate in Gate::ALL {
            if !gate.holds(&route, &limit) {
                gate.copy(&limit, &mut route);
            }
        }
        route
    }
}

/// Returns whether `route` lets in nobody whom `limit` turns away.
fn is_within(route: &Route, limit: &Route) -> bool {
    Gate::ALL.into_iter().all(|gate| gate.holds(route, limit))
}

/// Returns whether passwords or sessions that `limit` encrypts would travel in the clear.
fn exposes_login(route: &Route, limit: &Route) -> bool {
    let has_login = limit.access.basic_auth.is_some() || limit.access.forward_auth.is_some();
    has_login && limit.tls != Tls::None && route.tls == Tls::None
}

fn is_closed(route: &Route) -> bool {
    Gate::ALL.into_iter().any(|gate| gate.is_set(route))
}

fn at<'a>(routes: &'a [Route], place: &Route) -> Option<&'a Route> {
    routes.iter().find(|route| has_same_location(route, place))
}

fn has_same_location(one: &Route, other: &Route) -> bool {
    one.host == other.host && one.path == other.path
}
