//! Moves routes between the services of a stack. See `docs/internals/switching.md`.
//!
//! Invariant: a route keeps its services and weights until all its takers run, and then changes in one transaction.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::model::{Rollout, Route, Service, Stack, StackService, StepState};
use raft_store::{Tables, Transaction};

use super::kept_protections;
use crate::error::Error;
use crate::rules::edit;

/// The shares of one route, by the name of the service.
type Shares = BTreeMap<String, Route>;

/// A route whose services or weights differ from the revision.
pub(super) struct Switch {
    pub location: String,
    stored: Shares,
    wanted: Shares,
    /// The protected routes that the revision drops below it, by service. They stay until the switch, because
    /// the moving route would otherwise open their paths.
    guards: Vec<(String, Route)>,
}

/// Returns the switches that a rollout of these services has yet to make.
pub(super) fn pending(tables: &Tables, rollout: &Rollout, services: &[StackService]) -> Vec<Switch> {
    let mut switches = compare(tables, rollout, services, &declared(services));
    switches.retain(Switch::moves_requests);

    let mut dropped = dropped_protections(tables, services);
    dropped.retain(|(name, route)| {
        rollout.steps.get(*name).is_some_and(|it| kept_protections::ends_all(it, route))
    });
    for switch in &mut switches {
        let Some(moving) = switch.stored.values().next() else { continue };
        let guards = dropped.iter().filter(|(_, route)| covers(moving, route));
        switch.guards.extend(guards.map(|&(name, route)| (name.into(), route.clone())));
    }
    switches
}

/// The protected routes that the steps drop and no service takes, each with the name of its service.
pub(super) fn dropped_protections<'a>(
    tables: &'a Tables,
    services: &[StackService],
) -> Vec<(&'a str, &'a Route)> {
    let routes = services.iter().flat_map(|service| &service.spec.routes);
    let declared = BTreeSet::from_iter(routes.map(|route| (&route.host, &route.path)));

    let mut dropped = Vec::new();
    for stored in services.iter().filter_map(|wanted| tables.services().by_name(wanted.name())) {
        let protected = stored.spec.routes.iter().filter(|route| route.is_protected());
        let undeclared = protected.filter(|route| !declared.contains(&(&route.host, &route.path)));
        dropped.extend(undeclared.map(|route| (stored.name(), route)));
    }
    dropped
}

/// Gives these locations their state in the revision, whether or not its services run. They must all exist.
pub(super) fn make_now(
    tx: &mut Transaction,
    rollout: &Rollout,
    services: &[StackService],
    locations: &BTreeSet<String>,
) -> Result<(), Error> {
    let mut declared = declared(services);
    let wanted =
        locations.iter().map(|location| (location.clone(), declared.remove(location).unwrap_or_default()));

    let switches = compare(tx, rollout, services, &wanted.collect());
    switches
        .iter()
        .filter(|switch| switch.stored != switch.wanted)
        .try_for_each(|switch| switch.make(tx, rollout))
}

/// The shares that a revision declares, by location.
fn declared(services: &[StackService]) -> BTreeMap<String, Shares> {
    let mut routes = BTreeMap::<String, Shares>::new();
    for service in services {
        for route in &service.spec.routes {
            routes.entry(route.location()).or_default().insert(service.name().into(), route.clone());
        }
    }
    routes
}

/// Pairs each of the wanted `routes` with the shares that the rollout's services have now.
fn compare(
    tables: &Tables,
    rollout: &Rollout,
    services: &[StackService],
    routes: &BTreeMap<String, Shares>,
) -> Vec<Switch> {
    let stack = services.first().and_then(|service| service.spec.annotations.stack());
    let names = BTreeSet::from_iter(services.iter().map(StackService::name));
    let is_in_rollout = |service: &Service| {
        service.spec.annotations.stack() == stack
            && (names.contains(service.name()) || rollout.obsolete.services.contains(&service.id))
    };

    let switches = routes.iter().map(|(location, wanted)| {
        let shares = tables.routes().at(location).filter(|(service, _)| is_in_rollout(service));
        let stored = shares.map(|(service, route)| (service.name().into(), route.clone())).collect();
        Switch { location: location.clone(), stored, wanted: wanted.clone(), guards: Vec::new() }
    });
    switches.collect()
}

/// Returns the switches whose takers the stack's rollout has not finished. Any other pending one was caused by hand.
pub(super) fn unfinished(tables: &Tables, stack: &Stack, services: &[StackService]) -> Vec<Switch> {
    // An edit moves no route.
    if stack.history.last().is_some_and(|status| status.is_edit) {
        return Vec::new();
    }

    let is_unfinished =
        |name: &str| stack.rollout.steps.get(name).is_some_and(|step| step.state != StepState::Done);
    let mut switches = pending(tables, &stack.rollout, services);
    switches.retain(|switch| switch.takers().any(is_unfinished));
    switches
}

pub(super) fn covers(route: &Route, other: &Route) -> bool {
    (route.host.is_catch_all() || route.host.overlaps(&other.host)) && route.matches_path(&other.path)
}

impl Switch {
    fn moves_requests(&self) -> bool {
        let has_other_services = self.stored.keys().ne(self.wanted.keys());
        let has_other_weights =
            self.stored.values().zip(self.wanted.values()).any(|(old, new)| old.weight != new.weight);

        !self.stored.is_empty() && (has_other_services || (has_other_weights && self.wanted.len() > 1))
    }

    /// The services that join the route, or get its requests afterwards.
    pub fn takers(&self) -> impl Iterator<Item = &str> {
        self.wanted.keys().map(String::as_str).filter(|name| self.is_taker(name))
    }

    pub fn is_taker(&self, service: &str) -> bool {
        let is_idle = |route: &Route| route.effective_weight() == 0;
        self.wanted.get(service).is_some_and(|route| {
            !self.stored.contains_key(service) || !is_idle(route) || self.wanted.values().all(is_idle)
        })
    }

    pub fn is_giver(&self, service: &str) -> bool {
        self.stored.contains_key(service) && !self.is_taker(service)
    }

    fn old_routes(&self) -> impl Iterator<Item = (&String, &Route)> {
        self.stored.iter().chain(self.guards.iter().map(|(name, route)| (name, route)))
    }

    /// Takes the route from all its services, after which the revision's specs apply in any order.
    pub fn release(&self, tx: &mut Transaction) {
        for (name, route) in self.old_routes() {
            if let Some(service) = tx.services().by_name(name).cloned() {
                edit::route::remove(tx, &service, &route.location());
            }
        }
    }

    fn make(&self, tx: &mut Transaction, rollout: &Rollout) -> Result<(), Error> {
        self.release(tx);
        for (name, route) in &self.wanted {
            let service =
                tx.services().by_name(name).cloned().ok_or_else(|| Error::not_found("service", name))?;
            let route = kept_protections::keep_in_route(tx, &service.spec, route, rollout.steps.get(name));
            edit::route::add(tx, &service, &route)?;
        }
        Ok(())
    }
}

/// Returns the spec that a service has until the switches are made.
pub(super) fn interim<'a>(switches: &[Switch], service: &'a StackService) -> Cow<'a, StackService> {
    let mut interim = Cow::Borrowed(service);

    for Switch { location, stored, wanted, guards } in switches {
        for (name, guard) in guards {
            if name == service.name() && !interim.spec.routes.contains(guard) {
                interim.to_mut().spec.routes.push(guard.clone());
            }
        }

        let route = match (stored.get(service.name()), wanted.get(service.name())) {
            (None, None) => continue,
            (None, Some(_)) => None,
            (Some(old), Some(new)) if new.redirect.is_none() => {
                Some(Route { weight: old.weight, ..new.clone() })
            }
            (Some(old), _) => Some(old.clone()),
        };
        let routes = &mut interim.to_mut().spec.routes;
        routes.retain(|route| route.location() != *location);
        routes.extend(route);
    }
    interim
}

/// Lets the tasks of a taker join the ingress network before it has a route or a port. `before` is the service before its step.
pub(super) fn join_ingress(tx: &mut Transaction, name: &str, before: Option<&Service>) {
    let Some(service) = tx.services().by_name(name).filter(|it| it.endpoint.ingress.is_none()) else {
        return;
    };

    // Tasks of the current version of the spec are never replaced.
    let has_new_version = before.is_none_or(|before| before.spec_version != service.spec_version);
    let mut next =
        if has_new_version { Service::clone(service) } else { service.with_spec(Arc::clone(&service.spec)) };

    next.endpoint.ingress = tx.networks().ingress().map(|network| network.id.clone());
    tx.update(next);
}

/// Makes the switches that have waited only for `taker`, whose step is ending. An error changes nothing.
pub(super) fn make_due(
    tx: &mut Transaction,
    rollout: &Rollout,
    services: &[StackService],
    taker: &str,
) -> Result<(), Error> {
    let is_done = |name: &str| {
        name == taker || rollout.steps.get(name).is_some_and(|step| step.state == StepState::Done)
    };

    let mut due = pending(tx, rollout, services);
    due.retain(|switch| switch.is_taker(taker) && switch.takers().all(is_done));

    let mut trial = tx.trial();
    due.iter().try_for_each(|switch| switch.make(&mut trial, rollout))?;
    due.iter().try_for_each(|switch| switch.make(tx, rollout))
}
