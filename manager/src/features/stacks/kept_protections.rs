//! Decides which protections a rollout ends. All others stay. See `docs/internals/settings.md`.
//!
//! Invariant: no revision saves a protection that was set by hand, or the next deploy would take it for its project's.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use proto::model::{Policy, RolloutState, Route, Service, ServiceSpec, Stack, StackService, Step};
use raft_store::{Tables, Transaction};

use super::history;
use super::kind::Kind;
use crate::error::Error;
use crate::rules::protections::{self, Loosening, Protection, is_same_port};

#[derive(Default)]
pub(super) struct Decision {
    /// The names of the protections that the step may loosen.
    pub ended: BTreeSet<String>,
    /// One for each protection that stays although the revision lacks it.
    pub notes: Vec<String>,
}

/// A deploy names the protections that its project has declared so far, and those to which it gives a new value. A
/// rollback names none, but returns to one that the project has replaced.
pub(super) fn decide(tx: &Transaction, stack: &Stack, kind: Kind, wanted: &ServiceSpec) -> Decision {
    let present = present(tx, wanted);
    let loosened = |old: &ServiceSpec, new: &ServiceSpec| protections::loosened(tx.base(), old, new);
    if loosened(&present, wanted).is_empty() {
        return Decision::default();
    }

    let declared = declarations(tx, stack, wanted);
    let is_declared = |it: &Protection| declared.iter().any(|spec| !loosened(&present, spec).contains(it));
    let has_new_value = |it: &Protection| {
        let differs = |spec| loosened(spec, wanted).contains(it) || loosened(wanted, spec).contains(it);
        declared.is_empty() || declared.iter().any(differs)
    };

    let mut ended = BTreeSet::new();
    let kept = protections::keep(tx.base(), &present, &mut wanted.clone(), |protection, loosening| {
        let ends = if kind.is_rollback() {
            loosening == Loosening::Replaced && is_declared(protection)
        } else {
            is_declared(protection) || (loosening != Loosening::Removed && has_new_value(protection))
        };
        ended.extend(ends.then(|| protection.to_string()));
        ends
    });

    let kept = kept.iter().filter(|protection| !ended.contains(&protection.to_string()));
    let notes = kept.map(|protection| protection.note(&wanted.annotations.name)).collect();
    Decision { ended, notes }
}

/// Refuses to remove a declared service, route or port that has been protected by hand. It would be open when a rollback
/// or a later deploy brings it back, or at once under a new name. `after` is the store at the end of the rollout.
pub(super) fn check_removals(after: &Transaction, stack: &Stack, kind: Kind) -> Result<(), Error> {
    if kind == Kind::AutomaticRollback {
        return Ok(());
    }

    let before = after.base();
    for service in before.services().iter().filter(|it| it.member_of() == Some(stack.id.as_str())) {
        let declared = declarations(before, stack, &service.spec);
        let mut beyond = declared.iter().map(|spec| protections::loosened(before, &service.spec, spec));
        let first = beyond.next().unwrap_or_default();
        let manual = beyond.fold(first, |common, other| &common & &other);

        let name = service.name();
        if let Some(lost) = manual.iter().find(|protection| !has_subject(after, service, protection)) {
            return Err(Error::Precondition(format!(
                "service {name} has a protection that was set by hand ({lost}), and this would remove what it protects: \
                 first deploy a stack file that has the protection, or end it with {}",
                lost.remedy(name)
            )));
        }
    }
    Ok(())
}

fn has_subject(tables: &Tables, service: &Service, protection: &Protection) -> bool {
    let successor = tables.services().by_name(service.name());
    match protection {
        Protection::AllowFrom | Protection::AllowEgress => successor.is_some(),
        Protection::Port(target, protocol) => {
            let mut own =
                service.spec.ports.iter().filter(|it| (it.target, it.protocol) == (*target, *protocol));
            own.any(|old| successor.is_some_and(|it| it.spec.ports.iter().any(|new| is_same_port(old, new))))
        }
        Protection::Route(location, _) => {
            tables.routes().at(location).any(|(_, route)| route.redirect.is_none())
        }
    }
}

/// Returns the service with the protections that its step does not end.
pub(super) fn keep(tx: &Transaction, wanted: &StackService, step: &Step) -> StackService {
    let mut service = wanted.clone();
    keep_in(tx, &present(tx, &wanted.spec), &mut service.spec, Some(step));
    service
}

/// Returns the route that `taker` gets by a switch, with the protections that its step does not end.
pub(super) fn keep_in_route(
    tx: &Transaction,
    taker: &ServiceSpec,
    wanted: &Route,
    step: Option<&Step>,
) -> Route {
    let present =
        ServiceSpec { routes: Vec::from_iter(stored_share(tx, taker, wanted).cloned()), ..taker.clone() };
    let mut next = ServiceSpec { routes: vec![wanted.clone()], ..taker.clone() };
    keep_in(tx, &present, &mut next, step);
    next.routes.swap_remove(0)
}

/// Returns whether a step drops this protected route, as far as its protections go.
pub(super) fn ends_all(step: &Step, route: &Route) -> bool {
    let mut gates = protections::Gate::ALL.into_iter().filter(|gate| gate.is_set(route));
    gates.all(|gate| step.ended_protections.contains(&Protection::Route(route.location(), gate).to_string()))
}

/// Returns the `actual` spec without the protections that it has beyond the `declared` one.
pub(super) fn without_manual(tables: &Tables, actual: &ServiceSpec, declared: &ServiceSpec) -> ServiceSpec {
    let mut spec = actual.clone();
    for protection in protections::loosened(tables, actual, declared) {
        protection.copy(declared, &mut spec);
    }
    spec
}

fn keep_in(tx: &Transaction, present: &ServiceSpec, next: &mut ServiceSpec, step: Option<&Step>) {
    protections::keep(tx.base(), present, next, |protection, _| {
        step.is_some_and(|step| step.ended_protections.contains(&protection.to_string()))
    });
}

/// The service as it is, together with the routes that it gets from the stack's other services.
fn present<'a>(tx: &'a Transaction, wanted: &'a ServiceSpec) -> Cow<'a, ServiceSpec> {
    let name = &wanted.annotations.name;
    // A service whose mode changes is created anew.
    let stored = tx.services().by_name(name).or_else(|| tx.base().services().by_name(name));
    let mut present = Cow::Borrowed(stored.map_or(wanted, |service| &*service.spec));
    if stored.is_none() {
        present.to_mut().routes.clear();
    }

    for route in &wanted.routes {
        if present.routes.iter().all(|own| own.location() != route.location())
            && let Some(share) = stored_share(tx, wanted, route)
        {
            present.to_mut().routes.push(share.clone());
        }
    }
    present
}

/// The transaction may already have taken a moving route from its old service.
fn stored_share<'a>(tx: &'a Transaction, owner: &ServiceSpec, route: &Route) -> Option<&'a Route> {
    let stack = owner.annotations.stack()?;
    let shares = tx.base().routes().shares(route).filter(|(service, _)| service.member_of() == Some(stack));
    let best = shares
        .max_by_key(|(service, share)| (service.name() == owner.annotations.name, share.is_protected()));
    best.map(|(_, share)| share)
}

/// Returns the service's spec in each revision, with the routes of all services. It looks back to the last successful
/// revision, since a failed rollout may not have reached the service.
fn declarations(tables: &Tables, stack: &Stack, wanted: &ServiceSpec) -> Vec<ServiceSpec> {
    let mut declarations = Vec::new();
    for (revision, status) in history::revisions(tables, stack) {
        if status.description == history::TAKEN_OVER {
            break;
        }

        let services = &revision.spec.services;
        let own = services.iter().find(|service| service.name() == wanted.annotations.name);
        let mut spec = own.map_or_else(|| unprotected(wanted), |service| service.spec.clone());
        for route in services.iter().flat_map(|service| &service.spec.routes) {
            if spec.routes.iter().all(|known| known.location() != route.location()) {
                spec.routes.push(route.clone());
            }
        }
        declarations.push(spec);
        if status.state == RolloutState::Deployed {
            break;
        }
    }
    declarations
}

fn unprotected(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = ServiceSpec { inbound: Policy::default(), routes: Vec::new(), ..spec.clone() };
    Arc::make_mut(&mut spec.task).egress = Policy::default();
    for port in &mut spec.ports {
        port.allow.clear();
        port.host_ip = None;
    }
    spec
}
