//! Creates and removes a network.

use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{
    Network, NetworkId, NetworkSpec, Node, NodeId, NodeState, Task, TaskState, VXLAN_ID_LIST,
};
use raft_store::{Tables, Transaction};

use crate::error::{Error, enumerate};
use crate::rules::addresses::describe_attached;
use crate::rules::capabilities;
use crate::rules::published_ports::ingress;
use crate::rules::tasks::orphaned_task::orphan;

pub(crate) fn create(tx: &mut Transaction, id: NetworkId, mut spec: NetworkSpec) -> Result<(), Error> {
    if let Some(name) = spec.config_from_swarm().map(str::to_owned) {
        copy_settings(tx, &mut spec, &name)?;
    }
    if spec.ingress {
        ingress::check_new(tx, &spec)?;
    }
    if spec.is_node_local() {
        capabilities::check(tx, Capability::NodeLocalNetworks)?;
    }
    if spec.has_multicast() {
        capabilities::check(tx, Capability::Multicast)?;
    }
    if let Some(other) = twin(tx, &id, &spec) {
        return Err(Error::Exists { kind: "network", name: other.name().into() });
    }
    check_conflicts(tx, &spec)?;
    super::policy::check_network(tx, &id, &spec)?;
    tx.create(Network { id, meta: Default::default(), spec, state: None });
    Ok(())
}

/// Returns another network with this name in any letter case. The name is a part of names in DNS, which ignores the case.
pub(crate) fn twin<'a>(tables: &'a Tables, own: &NetworkId, spec: &NetworkSpec) -> Option<&'a Arc<Network>> {
    tables
        .networks()
        .iter()
        .find(|other| other.id != *own && other.name().eq_ignore_ascii_case(&spec.annotations.name))
}

/// Copies the settings of the config-only network `from` (name or id). That one cannot be removed while the new one
/// exists.
fn copy_settings(tx: &mut Transaction, spec: &mut NetworkSpec, from: &str) -> Result<(), Error> {
    let source = tx.networks().get(&from.into()).or_else(|| tx.networks().by_name(from)).cloned();
    let source = source.ok_or_else(|| Error::not_found("network", from))?;
    if !source.spec.is_config_only() {
        let remedy = "it is not config-only: name a network that was created with --config-only";
        return Err(Error::invalid("spec.config_from", source.name(), remedy));
    }
    tx.expect_unchanged(source.id.clone());
    spec.config_from = Some(source.name().to_owned());
    spec.ipv6 = source.spec.ipv6;
    spec.ipam.clone_from(&source.spec.ipam);
    spec.driver.options.clone_from(&source.spec.driver.options);
    spec.annotations.labels.edit(|labels| {
        for (label, value) in &source.spec.annotations.labels {
            labels.entry(label.clone()).or_insert_with(|| value.clone());
        }
    });
    Ok(())
}

/// The store enforces the same rules. An error from here can name the field.
fn check_conflicts(tables: &Tables, spec: &NetworkSpec) -> Result<(), Error> {
    if spec.is_config_only() {
        return Ok(());
    }
    let name_of =
        |id: &NetworkId| tables.networks().get(id).map_or(id.as_str(), |network| network.name()).to_owned();
    if let Some(vni) = spec.driver.options.get(VXLAN_ID_LIST)
        && let Some(owner) = vni.parse().ok().and_then(|vni| tables.networks().vni_owner(vni))
    {
        let field = format!("spec.driver_config.options.{VXLAN_ID_LIST}");
        let remedy = format!("network {:?} has it: choose another identifier", name_of(owner));
        return Err(Error::invalid(field, vni, remedy));
    }
    for (i, config) in spec.ipam.iter().enumerate() {
        if let Some((other, owner)) = tables.networks().overlapping_subnet(&config.subnet) {
            let remedy =
                format!("it overlaps {other} of network {:?}: choose another subnet", name_of(owner));
            return Err(Error::invalid(format!("spec.ipam.configs[{i}].subnet"), config.subnet, remedy));
        }
    }
    Ok(())
}

/// Removes the network. Its lost tasks, whose end no node reports, are given up with it: `limit` of them at most. If
/// there are more, the network stays and the result is false.
pub(crate) fn remove(tx: &mut Transaction, network: &Network, limit: usize) -> Result<bool, Error> {
    let is_lost = has_only_ending_tasks(tx, network) && !is_end_awaited(tx, network);
    let lost: Vec<Arc<Task>> = tasks_on(tx, network).filter(|_| is_lost).cloned().collect();
    let message = "the task's network was removed while its node was down";
    lost.iter().take(limit).for_each(|task| orphan(tx, task, message));
    if lost.len() > limit {
        return Ok(false);
    }
    check_unused(tx, network)?;
    detach_lost_containers(tx, network)?;
    tx.remove(&network.id);
    if network.spec.ingress {
        ingress::mark_removed(tx);
    }
    Ok(true)
}

/// Gives up the containers on nodes that are down: such a node takes them off the network when it is back. Fails if the
/// network has another container.
fn detach_lost_containers(tx: &mut Transaction, network: &Network) -> Result<(), Error> {
    let is_lost = |node: &Node| node.status.state == NodeState::Down;
    let running = tx.nodes().containers_by_network(&network.id).filter(|(node, _)| !is_lost(node));
    let running = Vec::from_iter(running.map(|(node, container)| describe_attached(node, container)));
    if !running.is_empty() {
        let (name, running) = (network.name(), enumerate(&running));
        return Err(Error::Precondition(format!(
            "network {name:?} is in use by {running}: stop the container, or disconnect it"
        )));
    }
    for mut node in Vec::from_iter(tx.nodes().attached_to(&network.id).map(|node| Node::clone(node))) {
        node.containers.retain(|container| *container.network() != network.id);
        tx.update(node);
    }
    Ok(())
}

/// Returns whether only tasks that are about to end, or nodes that are about to leave, keep the network.
pub(crate) fn is_about_to_be_unused(tables: &Tables, network: &Network) -> bool {
    let has_only_nodes = || {
        tables.nodes().attached_to(&network.id).any(|node| node.attachment(&network.id).is_some())
            && tables.services().by_network(&network.id).next().is_none()
    };
    has_only_ending_tasks(tables, network) && is_end_awaited(tables, network) || has_only_nodes()
}

fn has_only_ending_tasks(tables: &Tables, network: &Network) -> bool {
    let mut tasks = tasks_on(tables, network).peekable();
    tables.services().by_network(&network.id).next().is_none()
        && tasks.peek().is_some()
        // The orchestrator may not have changed the desired state of the removed service's tasks yet.
        && tasks.all(|task| task.desired > TaskState::Running || tables.service(&task.service).is_none())
}

/// Returns whether a task of the network is on a node that will report its end. A node that is down does not; when it
/// is back, it stops the tasks that it no longer has.
fn is_end_awaited(tables: &Tables, network: &Network) -> bool {
    let is_up = |node: &NodeId| tables.node(node).is_some_and(|node| node.status.state != NodeState::Down);
    tasks_on(tables, network).any(|task| task.node.as_ref().is_none_or(is_up))
}

fn tasks_on<'a>(tables: &'a Tables, network: &Network) -> impl Iterator<Item = &'a Arc<Task>> {
    tables.tasks().by_network(&network.id).filter(|task| !task.status.state.is_terminal())
}

fn check_unused(tables: &Tables, network: &Network) -> Result<(), Error> {
    let services = tables.services().by_network(&network.id).map(|service| service.name().to_owned());
    let tasks = tasks_on(tables, network).map(|task| task.annotations.name.clone());
    let (services, tasks): (Vec<_>, Vec<_>) = (services.collect(), tasks.collect());
    let dependents = tables.networks().configured_from(network.name());
    let dependents: Vec<_> = dependents.map(|other| other.name().to_owned()).collect();
    if network.spec.is_config_only() && !dependents.is_empty() {
        let (name, dependents) = (network.name(), enumerate(&dependents));
        return Err(Error::Precondition(format!(
            "network {name:?} is in use by network {dependents}, which has its settings: remove that first"
        )));
    }
    let (kind, users, remedy) = match (services.is_empty(), tasks.is_empty()) {
        (true, true) => return Ok(()),
        (false, _) if network.spec.ingress => (
            "service",
            services,
            "remove the service, or its ports with \"swarmctl service update --publish-rm\"",
        ),
        (false, _) => (
            "service",
            services,
            "remove the service, or detach it with \"swarmctl service update --network-rm\"",
        ),
        (true, false) => ("task", tasks, "try again when the task has stopped"),
    };
    let (name, users) = (network.name(), enumerate(&users));
    Err(Error::Precondition(format!("network {name:?} is in use by {kind} {users}: {remedy}")))
}
