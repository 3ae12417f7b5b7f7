//! Keeps features away from nodes that lack the capability for them.
//!
//! A manager without a capability could not apply such an entry of the log, or would drop the unknown part when it writes
//! the object again. So a feature is refused while one manager lacks it, and a node that lacks a feature in use cannot
//! become a manager. `needs` says what objects need, the scheduler filters workers, and `api::legacy` serves clients.

pub(crate) mod needs;

use proto::capabilities::{Capabilities, Capability};
use proto::model::{NodeState, PortConfig, ServiceId, ServiceSpec};
use raft_store::Tables;

use crate::error::Error;

/// Refuses `capability` while a manager lacks it.
pub(crate) fn check(tables: &Tables, capability: Capability) -> Result<(), Error> {
    obstacle(tables, capability).map_or(Ok(()), |reason| Err(Error::Precondition(reason)))
}

/// The reason of that refusal, for errors that say more.
pub(crate) fn obstacle(tables: &Tables, capability: Capability) -> Option<String> {
    let manager = tables.nodes().managers().find(|manager| !manager.can(capability))?;
    Some(must_upgrade("manager", manager.hostname(), capability))
}

/// `current` is the spec that an update replaces. The managers have stored what that needs.
pub(crate) fn check_service(
    tables: &Tables,
    spec: &ServiceSpec,
    current: Option<&ServiceSpec>,
) -> Result<(), Error> {
    let stored = current.map(needs::to_store_service).unwrap_or_default();
    let mut new = needs::to_store_service(spec).iter().filter(|capability| !stored.has(*capability));
    new.try_for_each(|capability| match capability {
        Capability::RouteOptions | Capability::RouteCors => check_proxies(tables, capability),
        _ => check(tables, capability),
    })
}

/// Refuses newer options of routes while a running entry node would close such a route.
pub(crate) fn check_proxies(tables: &Tables, needed: Capability) -> Result<(), Error> {
    check(tables, needed)?;

    let mut entry_nodes = tables.nodes().iter().filter(|node| {
        node.status.state != NodeState::Down && node.can(Capability::Routes) && !node.stays_out_of_routes()
    });
    match entry_nodes.find(|node| !node.can(needed)) {
        Some(node) => Err(Error::Precondition(must_upgrade("node", node.hostname(), needed))),
        None => Ok(()),
    }
}

/// Refuses to share a mesh port among addresses while a node would serve it on only one of them.
pub(crate) fn check_ports(tables: &Tables, service: &ServiceId, ports: &[PortConfig]) -> Result<(), Error> {
    let needed = Capability::SharedPorts;
    if !needs::shares_mesh_port(tables, service, ports) {
        return Ok(());
    }
    check(tables, needed)?;
    let mut mesh =
        tables.nodes().iter().filter(|node| node.can(Capability::RoutingMesh) && !node.stays_out_of_mesh());
    match mesh.find(|node| !node.can(needed)) {
        Some(node) => Err(Error::Precondition(must_upgrade("node", node.hostname(), needed))),
        None => Ok(()),
    }
}

/// Refuses the node `name` as a manager unless it can read everything in the store.
pub(crate) fn check_new_manager(tables: &Tables, name: &str, has: Capabilities) -> Result<(), Error> {
    if !has.has(Capability::Manager) {
        return Err(Error::Precondition(format!("node {name} {DOCKER_CANNOT_MANAGE}")));
    }
    // Finding the needs reads every service.
    if has.lacks(Capabilities::OWN).is_none() {
        return Ok(());
    }
    let missing = has.lacks(needs::to_manage(tables));
    missing.map_or(Ok(()), |missing| Err(Error::Precondition(must_upgrade("node", name, missing))))
}

/// Completes a sentence about a node.
pub(crate) const DOCKER_CANNOT_MANAGE: &str =
    "runs Docker, which can only be a worker in this swarm: run swarmd on it to make it a manager";

fn must_upgrade(role: &str, name: &str, missing: Capability) -> String {
    format!("{role} {name} runs a version without {missing}: upgrade it first")
}
