//! Brings a limit back if the admin's change that has loosened it does not last.
//!
//! A limit changes with the request, but the rollout may fail later. So the replaced limit is saved under a
//! second id until the change has succeeded.
//!
//! Invariant: only a limit that an admin has set comes back, and never in place of a tighter one.

use proto::model::{
    Annotations, NetworkSpec, Policy, PolicyLimit, PolicyLimitId, RolloutState, Route, Service, ServiceSpec,
    UpdateState,
};
use raft_store::{Object, Tables, Transaction};

use super::{OPEN, SAVED, default_of, edit, network_id, routes, service_id};
use crate::rules::protections::is_within;

/// Saves the policies of `old` that its successor exceeds. After several changes, the tightest one stays.
pub(super) fn save(tx: &mut Transaction, object: &Annotations, old: &PolicyLimit) {
    let new = tx.policy_limits().get(&old.id).cloned();
    let inbound = new.as_ref().map_or(&OPEN, |limit| &limit.inbound);
    let egress = new.as_ref().map_or(&OPEN, |limit| &limit.egress);
    let loosened = routes::loosened(&old.routes, new.as_ref().map_or(&[], |limit| &limit.routes));

    let keep = |saved: &mut Policy, old: &Policy, new: &Policy| {
        if !is_within(new, old) && is_within(old, saved) {
            saved.clone_from(old);
        }
    };
    edit(tx, saved_id(object, &old.id), |saved| {
        keep(&mut saved.inbound, &old.inbound, inbound);
        keep(&mut saved.egress, &old.egress, egress);
        routes::restore(&mut saved.routes, &loosened, &loosened);
    });
}

/// `spec` is the spec that the service keeps or returns to.
pub(crate) fn restore_service(tx: &mut Transaction, spec: &ServiceSpec) {
    let id = service_id(&spec.annotations.name);
    restore(tx, &spec.annotations, id, &spec.inbound, &spec.task.egress, &spec.routes);
}

/// Restores the limits of the stack's objects that lack the policy that an admin has asked for.
pub(crate) fn restore_stack(tx: &mut Transaction, stack: &str) {
    if saved_in(tx, stack).is_empty() {
        return;
    }

    let services = tx.services().iter().filter(|service| service.member_of() == Some(stack));
    for service in Vec::from_iter(services.cloned()) {
        restore_service(tx, &service.spec);
    }

    let networks = tx.networks().iter().filter(|network| network.spec.annotations.stack() == Some(stack));
    for network in Vec::from_iter(networks.cloned()) {
        restore_network(tx, &network.spec);
    }
}

fn restore_network(tx: &mut Transaction, spec: &NetworkSpec) {
    restore(tx, &spec.annotations, network_id(spec), &default_of(spec), &OPEN, &[]);
}

fn restore(
    tx: &mut Transaction,
    object: &Annotations,
    id: PolicyLimitId,
    inbound: &Policy,
    egress: &Policy,
    actual_routes: &[Route],
) {
    let Some(saved) = tx.policy_limits().get(&saved_id(object, &id)).cloned() else { return };

    edit(tx, id, |limit| {
        if comes_back(&saved.inbound, &limit.inbound, inbound) {
            limit.inbound.clone_from(&saved.inbound);
        }
        if comes_back(&saved.egress, &limit.egress, egress) {
            limit.egress.clone_from(&saved.egress);
        }
        routes::restore(&mut limit.routes, &saved.routes, actual_routes);
    });
}

fn comes_back(saved: &Policy, limit: &Policy, actual: &Policy) -> bool {
    if is_within(limit, saved) {
        false
    } else if is_within(saved, limit) {
        !is_within(limit, actual)
    } else {
        // Each allows something that the other does not, so a token must not get `saved` by narrowing its rules.
        !is_within(actual, limit) && is_within(actual, saved)
    }
}

/// Forgets the saved limit of an object that a request touches, unless the last change may still be undone.
pub(crate) fn forget_if_final(tx: &mut Transaction, object: &Object) {
    let (annotations, id) = match object {
        Object::Service(service) if !is_updating(tx.base(), service) => {
            (&service.spec.annotations, service_id(service.name()))
        }
        Object::Network(network) => (&network.spec.annotations, network_id(&network.spec)),
        _ => return,
    };

    let Some(stack) = annotations.stack() else { return };
    let stack = tx.base().stacks().by_name(stack);
    let is_final = stack.is_none_or(|stack| stack.rollout.state == RolloutState::Deployed);

    let saved = saved_id(annotations, &id);
    if is_final && tx.policy_limits().get(&saved).is_some() {
        tx.remove(saved);
    }
}

/// Forgets the saved limits of a stack that is deployed or removed.
pub(crate) fn forget_stack(tx: &mut Transaction, stack: &str) {
    for id in saved_in(tx, stack) {
        let is_needed = tx.services().iter().any(|service| {
            is_updating(tx, service) && saved_id(&service.spec.annotations, &service_id(service.name())) == id
        });
        if !is_needed {
            tx.remove(id);
        }
    }
}

fn is_updating(tables: &Tables, service: &Service) -> bool {
    let status = tables.service(&service.id).and_then(|stored| stored.update_status.as_ref());
    status.is_some_and(|status| matches!(status.state, UpdateState::Updating | UpdateState::Paused))
}

fn saved_in(tables: &Tables, stack: &str) -> Vec<PolicyLimitId> {
    let prefix = prefix(stack);
    let ids = tables.policy_limits().iter().map(|limit| &limit.id);
    ids.filter(|id| id.as_str().starts_with(&prefix)).cloned().collect()
}

fn saved_id(object: &Annotations, id: &PolicyLimitId) -> PolicyLimitId {
    format!("{}{id}", prefix(object.stack().unwrap_or_default())).into()
}

fn prefix(stack: &str) -> String {
    format!("{SAVED}{stack}/")
}
