//! Keeps a stack's token from loosening the network policy that an admin has set.
//!
//! Each policy that a caller with rights over the whole swarm changes becomes the limit for the name of its
//! service or network. A policy that the token has set itself has no limit. `routes` and `logins` apply the same
//! rule to the protections of a site.

pub(crate) mod logins;
mod ports;
pub(crate) mod replaced;
pub(crate) mod routes;

use proto::capabilities::Capability;
use proto::model::{
    AccessRole, Annotations, Grant, NetworkSpec, Policy, PolicyLimit, PolicyLimitId, Route, Selector,
    ServiceSpec,
};
use raft_store::{Tables, Transaction};

use super::foreign::find_network;
use super::refusal::needs_role;
use crate::rules::capabilities;
use crate::rules::protections::is_within;

/// Begins the id of each limit that `replaced` has saved.
const SAVED: &str = "replaced/";

/// The policy of an object that does not exist.
static OPEN: Policy = Policy { rules: Vec::new(), is_audit: false };

/// Records the change of a service. `None` stands for one that does not exist.
pub(crate) fn record_service(tx: &mut Transaction, old: Option<&ServiceSpec>, new: Option<&ServiceSpec>) {
    let Some(spec) = new.or(old).filter(|spec| spec.annotations.stack().is_some()) else { return };
    let keeps_routes = can_limit_routes(tx);

    record(tx, &spec.annotations, service_id(&spec.annotations.name), |limit| {
        follow(&mut limit.inbound, old.map(|it| &it.inbound), new.map(|it| &it.inbound));
        follow(&mut limit.egress, old.map(|it| &it.task.egress), new.map(|it| &it.task.egress));
        ports::follow(&mut limit.ports, old, new);
        if keeps_routes {
            routes::follow(&mut limit.routes, routes_of(old), routes_of(new));
        }
    });
}

fn routes_of(spec: Option<&ServiceSpec>) -> &[Route] {
    spec.map_or(&[], |spec| &spec.routes)
}

/// An older manager would drop these parts of a limit.
fn can_limit_routes(tables: &Tables) -> bool {
    capabilities::obstacle(tables, Capability::RouteLimits).is_none()
}

pub(crate) fn record_network(tx: &mut Transaction, old: Option<&NetworkSpec>, new: Option<&NetworkSpec>) {
    let Some(spec) = new.or(old).filter(|spec| spec.annotations.stack().is_some()) else { return };
    record(tx, &spec.annotations, network_id(spec), |limit| {
        follow(&mut limit.inbound, old.map(default_of).as_ref(), new.map(default_of).as_ref());
    });
}

fn record(
    tx: &mut Transaction,
    object: &Annotations,
    id: PolicyLimitId,
    change: impl FnOnce(&mut PolicyLimit),
) {
    let old = tx.policy_limits().get(&id).cloned();
    edit(tx, id, change);

    if let Some(old) = old {
        replaced::save(tx, object, &old);
    }
}

fn follow(limit: &mut Policy, old: Option<&Policy>, new: Option<&Policy>) {
    if old != new {
        limit.clone_from(new.unwrap_or(&OPEN));
    }
}

fn edit(tx: &mut Transaction, id: PolicyLimitId, change: impl FnOnce(&mut PolicyLimit)) {
    let stored = tx.policy_limits().get(&id).cloned();
    let mut limit = stored.as_deref().map_or_else(|| PolicyLimit::unlimited(id), Clone::clone);
    change(&mut limit);

    if !limit.limits_policy() && !limit.limits_routes() {
        tx.remove(limit.id);
    } else if stored.is_none() {
        tx.create(limit);
    } else if stored.as_deref() != Some(&limit) {
        tx.update(limit);
    }
}

/// `name` is the service whose limit applies.
pub(crate) fn check_service(
    tables: &Tables,
    grant: &Grant,
    name: &str,
    current: Option<&ServiceSpec>,
    spec: &ServiceSpec,
) -> Result<(), String> {
    if grant.is_for_whole_swarm() {
        return Ok(());
    }

    let limit = tables.policy_limits().get(&service_id(name));
    let inbound = limit.map_or(&OPEN, |limit| &limit.inbound);
    let egress = limit.map_or(&OPEN, |limit| &limit.egress);

    // In the namespaces of another service, a task can connect by that service's rules.
    let owner = spec.task.namespace_owner();
    let escapes = owner.is_some() && owner != current.and_then(|it| it.task.namespace_owner());

    for (setting, limit, old, new) in [
        ("allow-from", inbound, current.map(|it| &it.inbound), &spec.inbound),
        ("allow-egress", egress, current.map(|it| &it.task.egress), &spec.task.egress),
    ] {
        if loosens(limit, old, if escapes { &OPEN } else { new }) {
            let rules = Vec::from_iter(limit.words()).join(" ");
            return Err(refusal(&format!("service {name} to {setting} {rules}"), grant));
        }
    }

    if let Some(port) = limit.and_then(|limit| ports::breach(&limit.ports, current, spec)) {
        let number = port.published.unwrap_or(port.target);
        return Err(refusal(&format!("the clients of port {number} of service {name}"), grant));
    }

    if is_enforced(inbound) { Ok(()) } else { check_exceptions(tables, grant, current, spec) }
}

/// A service's own rules replace the default of its networks. Where an admin denies by default, a token must
/// name each service that it lets in.
fn check_exceptions(
    tables: &Tables,
    grant: &Grant,
    current: Option<&ServiceSpec>,
    spec: &ServiceSpec,
) -> Result<(), String> {
    let mut unnamed = spec.inbound.clone();
    unnamed.rules.retain(|rule| !matches!(rule.peer, Selector::None | Selector::Service(_)));
    if !unnamed.is_set() {
        return Ok(());
    }

    for network in spec.task.networks.iter().filter_map(|config| find_network(tables, config)) {
        let is_denied =
            tables.policy_limits().get(&network_id(&network.spec)).is_some_and(|it| is_enforced(&it.inbound));
        let attached =
            current.filter(|it| it.task.networks.iter().any(|config| config.network == network.id));
        let was_allowed = attached.is_some_and(|it| it.inbound.is_set() && is_within(&unnamed, &it.inbound));

        if is_denied && !was_allowed {
            let what = format!(
                "an admin has limited network {} to the default deny: enforce rules that name the clients of \
                 service {}, since anything wider",
                network.name(),
                spec.annotations.name
            );
            return Err(needs_role(&what, AccessRole::Admin, grant));
        }
    }
    Ok(())
}

pub(crate) fn check_network(
    tables: &Tables,
    grant: &Grant,
    current: Option<&NetworkSpec>,
    spec: &NetworkSpec,
) -> Result<(), String> {
    let Some(limit) = tables.policy_limits().get(&network_id(spec)) else { return Ok(()) };
    if grant.is_for_whole_swarm()
        || !loosens(&limit.inbound, current.map(default_of).as_ref(), &default_of(spec))
    {
        return Ok(());
    }

    let default = if limit.inbound.is_audit { "audit" } else { "deny" };
    Err(refusal(&format!("network {} to the default {default}", spec.annotations.name), grant))
}

fn refusal(limit: &str, grant: &Grant) -> String {
    let what = format!("an admin has limited {limit}: keep that, also in the stack file, since loosening it");
    needs_role(&what, AccessRole::Admin, grant)
}

/// The present policy may exceed the limit, such as after an admin's deploy has failed.
fn loosens(limit: &Policy, old: Option<&Policy>, new: &Policy) -> bool {
    !is_within(new, limit) && old.is_none_or(|old| !is_within(new, old))
}

const fn is_enforced(policy: &Policy) -> bool {
    policy.is_set() && !policy.is_audit
}

fn default_of(network: &NetworkSpec) -> Policy {
    network.default_policy().policy().unwrap_or_default()
}

fn service_id(name: &str) -> PolicyLimitId {
    format!("service/{}", name.to_ascii_lowercase()).into()
}

fn network_id(network: &NetworkSpec) -> PolicyLimitId {
    format!("network/{}", network.annotations.name.to_ascii_lowercase()).into()
}
