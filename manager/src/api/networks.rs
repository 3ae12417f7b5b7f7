//! Creates, lists and removes networks.

use std::sync::Arc;
use std::time::Duration;

use proto::capabilities::Capability;
use proto::model::{
    Network, NetworkId, NetworkSpec, Node, NodeId, NodeState, Task, TaskState, VXLAN_ID_LIST,
};
use proto::wire::{
    CreateNetworkRequest, CreateNetworkResponse, GetNetworkRequest, GetNetworkResponse, ListNetworksRequest,
    ListNetworksResponse, RemoveNetworkRequest, RemoveNetworkResponse,
};
use raft_store::{Store, Tables, Transaction, UpdateError};
use tonic::Status;

use super::clients::Client;
use super::filter::common;
use super::request_id::RequestId;
use super::{Control, write};
use crate::addresses::describe_attached;
use crate::capabilities;
use crate::error::{Error, enumerate, status};
use crate::orphaned_task::orphan;
use crate::published_ports::ingress;
use crate::validate;

/// The most lost tasks that one entry of the log gives up, if they do not all fit into one.
const MAX_TASKS_PER_ENTRY: usize = 2000;

/// A removal waits for tasks that are about to end: twice the default grace period.
const TASKS_END_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn get(
    api: &Control,
    client: Client,
    request: GetNetworkRequest,
) -> Result<GetNetworkResponse, Status> {
    let view = api.store.view();
    let network = match planned_ingress(&view, &request.network_id, &request.name) {
        Some(planned) => client.network(&planned),
        None => client.network(find(&view, &request.network_id, &request.name)?),
    };
    Ok(GetNetworkResponse { network: Some(network) })
}

pub(super) async fn list(
    api: &Control,
    client: Client,
    request: ListNetworksRequest,
) -> Result<ListNetworksResponse, Status> {
    let view = api.store.view();
    let filters = request.filters.unwrap_or_default();
    let planned = filters.names.iter().find_map(|name| planned_ingress(&view, "", name));
    let networks = view.networks().map(Arc::as_ref).chain(&planned).filter(|network| {
        common!(filters).matches(network.id.as_str(), network.name(), &network.spec.annotations.labels)
    });
    Ok(ListNetworksResponse { networks: networks.map(|network| client.network(network)).collect() })
}

pub(super) async fn create(
    api: &Control,
    RequestId(once): RequestId,
    request: CreateNetworkRequest,
) -> Result<CreateNetworkResponse, Status> {
    let spec = validate::network(request.spec)?;
    let id = NetworkId::from_random(once);
    if let Some(old) = api.store.view().ingress_network().filter(|old| spec.ingress && old.id != id) {
        let old = RemoveNetworkRequest { network_id: old.id.to_string(), name: String::new() };
        // The outcome does not matter: the update checks again whether the network is in use.
        let _ = tokio::time::timeout(TASKS_END_TIMEOUT, wait_for_ending_tasks(&api.store, &old)).await;
    }
    // The name of a network is a part of names in DNS, which ignores letter case.
    let twin = |tables: &Tables| {
        let mut others = tables.networks().filter(|other| other.id != id);
        let other = others.find(|other| other.name().eq_ignore_ascii_case(&spec.annotations.name))?;
        Some((other.id.clone().into(), other.name().to_owned()))
    };
    let created = api.store.update_once(once, |tx| {
        if tx.network(&id).is_some() {
            return Ok(());
        }
        let (id, mut spec) = (id.clone(), spec.clone());
        if let Some(name) = spec.config_from_swarm().map(str::to_owned) {
            copy_settings(tx, &mut spec, &name)?;
        }
        if spec.ingress {
            ingress::check_new(tx, &spec)?;
            if let Some(old) = tx.ingress_network() {
                let old = RemoveNetworkRequest { network_id: old.id.to_string(), name: String::new() };
                remove_from(tx, &old, usize::MAX)?;
            }
        }
        if spec.is_node_local() {
            capabilities::check(tx, Capability::NodeLocalNetworks)?;
        }
        if let Some((_, name)) = twin(tx) {
            return Err(Error::Exists { kind: "network", name });
        }
        check_conflicts(tx, &spec)?;
        tx.create(Network { id, meta: Default::default(), spec, state: None });
        Ok(())
    });
    created.await.map_err(status)?;
    write::yield_to_twin(&api.store, id.clone().into(), "network", twin).await?;
    let view = api.store.view();
    Ok(CreateNetworkResponse { network: view.network(&id).map(|network| (&**network).into()) })
}

/// Copies the settings of the config-only network `from` (name or id). That one cannot be removed while the new one
/// exists.
fn copy_settings(tx: &mut Transaction, spec: &mut NetworkSpec, from: &str) -> Result<(), Error> {
    let source = tx.network(&from.into()).or_else(|| tx.network_by_name(from)).cloned();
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
    for (label, value) in &source.spec.annotations.labels {
        spec.annotations.labels.entry(label.clone()).or_insert_with(|| value.clone());
    }
    Ok(())
}

/// The store enforces the same rules. An error from here can name the field.
fn check_conflicts(tables: &Tables, spec: &NetworkSpec) -> Result<(), Error> {
    if spec.is_config_only() {
        return Ok(());
    }
    let name_of =
        |id: &NetworkId| tables.network(id).map_or(id.as_str(), |network| network.name()).to_owned();
    if let Some(vni) = spec.driver.options.get(VXLAN_ID_LIST)
        && let Some(owner) = vni.parse().ok().and_then(|vni| tables.vni_owner(vni))
    {
        let field = format!("spec.driver_config.options.{VXLAN_ID_LIST}");
        let remedy = format!("network {:?} has it: choose another identifier", name_of(owner));
        return Err(Error::invalid(field, vni, remedy));
    }
    for (i, config) in spec.ipam.iter().enumerate() {
        if let Some((other, owner)) = tables.overlapping_subnet(&config.subnet) {
            let remedy =
                format!("it overlaps {other} of network {:?}: choose another subnet", name_of(owner));
            return Err(Error::invalid(format!("spec.ipam.configs[{i}].subnet"), config.subnet, remedy));
        }
    }
    Ok(())
}

pub(super) async fn remove(
    api: &Control,
    request: RemoveNetworkRequest,
) -> Result<RemoveNetworkResponse, Status> {
    // The outcome does not matter: the update checks again whether the network is in use.
    let _ = tokio::time::timeout(TASKS_END_TIMEOUT, wait_for_ending_tasks(&api.store, &request)).await;
    let mut tasks_per_entry = usize::MAX;
    loop {
        let removed = api.store.update(|tx| remove_from(tx, &request, tasks_per_entry)).await;
        match removed {
            Ok(true) => return Ok(RemoveNetworkResponse {}),
            Ok(false) => {}
            Err(UpdateError::TooLarge { .. }) if tasks_per_entry > 1 => {
                tasks_per_entry = tasks_per_entry.min(MAX_TASKS_PER_ENTRY) / 2;
            }
            Err(error) => return Err(status(error)),
        }
    }
}

/// Removes the network. Its lost tasks, whose end no node reports, are given up with it: `limit` of them at most. If
/// there are more, the network stays and the result is false.
fn remove_from(tx: &mut Transaction, request: &RemoveNetworkRequest, limit: usize) -> Result<bool, Error> {
    if planned_ingress(tx, &request.network_id, &request.name).is_some() {
        capabilities::check(tx, Capability::PublishedPorts)?;
        ingress::mark_removed(tx);
        return Ok(true);
    }
    let network = Arc::clone(find(tx, &request.network_id, &request.name)?);
    let is_lost = has_only_ending_tasks(tx, &network) && !is_end_awaited(tx, &network);
    let lost: Vec<Arc<Task>> = tasks_on(tx, &network).filter(|_| is_lost).cloned().collect();
    let message = "the task's network was removed while its node was down";
    lost.iter().take(limit).for_each(|task| orphan(tx, task, message));
    if lost.len() > limit {
        return Ok(false);
    }
    check_unused(tx, &network)?;
    detach_lost_containers(tx, &network)?;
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
    let running = tx.containers_by_network(&network.id).filter(|(node, _)| !is_lost(node));
    let running = Vec::from_iter(running.map(|(node, container)| describe_attached(node, container)));
    if !running.is_empty() {
        let (name, running) = (network.name(), enumerate(&running));
        return Err(Error::Precondition(format!(
            "network {name:?} is in use by {running}: stop the container, or disconnect it"
        )));
    }
    for mut node in Vec::from_iter(tx.attached_nodes(&network.id).map(|node| Node::clone(node))) {
        node.containers.retain(|container| *container.network() != network.id);
        tx.update(node);
    }
    Ok(())
}

/// Waits while the network is only used by tasks that are about to end, such as those of a service that was just
/// removed, and some of their nodes can report it; or only by nodes, which the allocator is about to detach.
async fn wait_for_ending_tasks(store: &Store, request: &RemoveNetworkRequest) {
    let mut watch = store.watch();
    let mut view = watch.view.clone();
    while find(&view, &request.network_id, &request.name)
        .is_ok_and(|network| is_about_to_be_unused(&view, network))
    {
        view = match watch.next().await {
            Ok(commit) => commit.view.clone(),
            Err(_) => {
                watch = store.watch();
                watch.view.clone()
            }
        };
    }
}

fn is_about_to_be_unused(tables: &Tables, network: &Network) -> bool {
    let has_only_nodes = || {
        tables.attached_nodes(&network.id).any(|node| node.attachment(&network.id).is_some())
            && tables.services_by_network(&network.id).next().is_none()
    };
    has_only_ending_tasks(tables, network) && is_end_awaited(tables, network) || has_only_nodes()
}

fn has_only_ending_tasks(tables: &Tables, network: &Network) -> bool {
    let mut tasks = tasks_on(tables, network).peekable();
    tables.services_by_network(&network.id).next().is_none()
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
    tables.tasks_by_network(&network.id).filter(|task| !task.status.state.is_terminal())
}

fn check_unused(tables: &Tables, network: &Network) -> Result<(), Error> {
    let services = tables.services_by_network(&network.id).map(|service| service.name().to_owned());
    let tasks = tasks_on(tables, network).map(|task| task.annotations.name.clone());
    let (services, tasks): (Vec<_>, Vec<_>) = (services.collect(), tasks.collect());
    let dependents = tables.networks_configured_from(network.name());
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

/// The ingress network before the first port has created it, if it is the one that is asked for. Lists do not have it.
fn planned_ingress(tables: &Tables, id: &str, name: &str) -> Option<Network> {
    ingress::planned(tables).filter(|it| it.id.as_str() == id || (id.is_empty() && it.name() == name))
}

/// Finds the network by id or, as the protocol allows, by name.
fn find<'a>(tables: &'a Tables, id: &str, name: &str) -> Result<&'a Arc<Network>, Error> {
    if id.is_empty() && !name.is_empty() {
        return tables.network_by_name(name).ok_or_else(|| Error::not_found("network", name));
    }
    tables.network(&id.into()).ok_or_else(|| Error::not_found("network", id))
}
