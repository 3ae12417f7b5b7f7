//! Carries a service's protections over into a spec that replaces its whole spec, as a deploy or a rollback does. See
//! `docs/internals/settings.md`.
//!
//! Invariant: a protection gets looser only if the request names it.

mod gate;
mod rules;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use proto::model::{PortConfig, Protocol, Route, Service, ServiceSpec};
use raft_store::Tables;

pub(crate) use self::gate::Gate;
pub(crate) use self::rules::{is_same_port, is_within, loosened_port};

/// A setting that decides who can reach a service, or what it can reach. Its text is its name in a stored rollout.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protection {
    AllowFrom,
    AllowEgress,
    /// The clients of a published port, by the port of the tasks.
    Port(u16, Protocol),
    /// An option of the route with this location.
    Route(String, Gate),
}

/// The ways in which a new spec can weaken a protection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loosening {
    Removed,
    /// It admits all whom it has admitted before, and more.
    Widened,
    /// It also turns somebody away.
    Replaced,
}

impl Loosening {
    /// `is_set`: the new spec has such a protection. `includes_old`: it admits all whom the old one admits.
    const fn of(is_set: bool, includes_old: bool) -> Self {
        match (is_set, includes_old) {
            (false, _) => Self::Removed,
            (true, true) => Self::Widened,
            (true, false) => Self::Replaced,
        }
    }
}

/// Gives `next` each protection of `present` that it would loosen, unless the request `ends` it. Returns those that stay.
pub(crate) fn keep(
    tables: &Tables,
    present: &ServiceSpec,
    next: &mut ServiceSpec,
    mut ends: impl FnMut(&Protection, Loosening) -> bool,
) -> BTreeSet<Protection> {
    let mut kept = BTreeSet::new();
    let mut stays = |protection: Protection, loosening: Option<Loosening>| {
        let stays = loosening.is_some_and(|loosening| !ends(&protection, loosening));
        kept.extend(stays.then_some(protection));
        stays
    };

    if stays(Protection::AllowFrom, rules::loosening(&present.inbound, &next.inbound)) {
        next.inbound.clone_from(&present.inbound);
    }
    if stays(Protection::AllowEgress, rules::loosening(&present.task.egress, &next.task.egress)) {
        Arc::make_mut(&mut next.task).egress.clone_from(&present.task.egress);
    }
    for port in &mut next.ports {
        if let Some((old, loosening)) = loosened_port(&present.ports, port)
            && stays(Protection::Port(old.target, old.protocol), Some(loosening))
        {
            copy_clients(old, port);
        }
    }
    if present.routes != next.routes && present.routes.iter().any(Route::is_protected) {
        keep_routes(&present.routes, &neighbours(tables, present), &mut next.routes, stays);
    }
    kept
}

/// The protections of `present` that `next` would loosen.
pub(crate) fn loosened(tables: &Tables, present: &ServiceSpec, next: &ServiceSpec) -> BTreeSet<Protection> {
    keep(tables, present, &mut next.clone(), |_, _| false)
}

/// The spec to which a rollback from `previous` leads, and a note on each protection that stays. One that the last change
/// has replaced with another goes back, since the previous tasks may need it.
pub(crate) fn rolled_back(
    tables: &Tables,
    service: &Service,
    previous: &Arc<ServiceSpec>,
) -> (Arc<ServiceSpec>, Vec<String>) {
    let mut spec = ServiceSpec::clone(previous);
    let kept = keep(tables, &service.spec, &mut spec, |_, loosening| loosening == Loosening::Replaced);
    let spec = if kept.is_empty() { Arc::clone(previous) } else { Arc::new(spec) };
    (spec, kept.iter().map(|protection| protection.note(service.name())).collect())
}

/// A dropped route leaves its requests to a shorter path, and a longer path takes some from an older route.
fn keep_routes(
    present: &[Route],
    neighbours: &[Route],
    next: &mut Vec<Route>,
    mut stays: impl FnMut(Protection, Option<Loosening>) -> bool,
) {
    // A shorter path comes first, since it may keep the protections that a longer one would miss.
    let mut places = [present, next.as_slice()].concat();
    places.sort_by_key(|place| (place.path.len(), place.location()));
    places.dedup_by_key(|place| place.location());

    for place in &places {
        let Some(old) = place.served_by(present).filter(|old| old.host == place.host) else { continue };
        let own = next.iter().position(|route| route.location() == place.location());
        let serving = [neighbours, next.as_slice()].concat();
        let Some(new) = place.served_by(&serving).filter(|new| new.redirect.is_none()) else { continue };
        // The route has moved to another service, or the service has left it to the other shares.
        if own.is_none() && new.location() == place.location() {
            continue;
        }

        let is_kept = |gate: &Gate| stays(Protection::Route(old.location(), *gate), gate.loosening(old, new));
        let gates = Vec::from_iter(Gate::ALL.into_iter().filter(is_kept));
        match own {
            _ if gates.is_empty() => {}
            Some(index) => next[index] = with_gates(new, old, &gates),
            None => next.push(old.clone()),
        }
    }
}

/// If `route` cannot have these options, as with `tls=passthrough`, it gets all options of `old`.
fn with_gates(route: &Route, old: &Route, gates: &[Gate]) -> Route {
    let mut closed = route.clone();
    gates.iter().for_each(|gate| gate.copy(old, &mut closed));
    if closed.check_options().is_ok() {
        closed
    } else {
        Route { path: closed.path, weight: closed.weight, ..old.clone() }
    }
}

/// The stored routes that `present` lacks, for the host names of its protected ones.
fn neighbours(tables: &Tables, present: &ServiceSpec) -> Vec<Route> {
    let hosts = BTreeSet::from_iter(present.routes.iter().filter(|it| it.is_protected()).map(|it| &it.host));
    let is_own = |service: &Service, route: &Route| {
        service.name() == present.annotations.name
            && present.routes.iter().any(|own| own.location() == route.location())
    };

    let stored = hosts.into_iter().flat_map(|host| tables.routes().by_host(host));
    stored.filter(|(service, route)| !is_own(service, route)).map(|(_, route)| route.clone()).collect()
}

fn copy_clients(from: &PortConfig, to: &mut PortConfig) {
    to.allow.clone_from(&from.allow);
    to.host_ip = from.host_ip;
}

impl Protection {
    /// Gives `spec` this protection as `source` has it. A route that `source` lacks is removed.
    pub fn copy(&self, source: &ServiceSpec, spec: &mut ServiceSpec) {
        match self {
            Self::AllowFrom => spec.inbound.clone_from(&source.inbound),
            Self::AllowEgress => Arc::make_mut(&mut spec.task).egress.clone_from(&source.task.egress),
            Self::Port(target, protocol) => {
                for port in
                    spec.ports.iter_mut().filter(|it| (it.target, it.protocol) == (*target, *protocol))
                {
                    let same = source.ports.iter().filter(|from| is_same_port(from, port));
                    if let Some(from) = same.max_by_key(|from| from.published == port.published) {
                        copy_clients(from, port);
                    }
                }
            }
            Self::Route(location, gate) => {
                let source = source.routes.iter().find(|route| route.location() == *location);
                spec.routes.retain(|route| source.is_some() || route.location() != *location);
                let route = spec.routes.iter_mut().find(|route| route.location() == *location);
                if let Some((from, to)) = source.zip(route) {
                    gate.copy(from, to);
                }
            }
        }
    }

    /// Says that `service` keeps this protection, and how to end it.
    pub fn note(&self, service: &str) -> String {
        let remedy = self.remedy(service);
        match self {
            Self::Route(location, Gate::Maintenance) => {
                format!("{location} stays in maintenance: {remedy} ends it")
            }
            _ => format!("service {service} keeps a protection ({self}): {remedy} ends it"),
        }
    }

    /// The command that ends it.
    pub fn remedy(&self, service: &str) -> String {
        let update = |flags| format!("\"swarmctl service update {flags} {service}\"");
        match self {
            Self::AllowFrom => update("--allow-from-rm RULE") + " for each rule",
            Self::AllowEgress => update("--allow-egress-rm RULE") + " for each rule",
            Self::Port(..) => update("--publish-add PORT") + " without allow=",
            Self::Route(location, Gate::Maintenance) => {
                format!("\"swarmctl route maintenance off '{location}'\"")
            }
            Self::Route(_, gate) => format!("{} without {}=", update("--route-add ROUTE"), gate.name()),
        }
    }
}

impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AllowFrom => f.write_str("allow-from"),
            Self::AllowEgress => f.write_str("allow-egress"),
            Self::Port(target, protocol) => {
                write!(f, "the clients of target port {target}/{}", protocol.name())
            }
            Self::Route(location, gate) => write!(f, "{} of {location}", gate.name()),
        }
    }
}
