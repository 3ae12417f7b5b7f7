//! Creates, lists and removes networks.

use std::sync::Arc;
use std::time::Duration;

use proto::capabilities::Capability;
use proto::model::{Network, NetworkId};
use proto::wire::{
    CreateNetworkRequest, CreateNetworkResponse, GetNetworkRequest, GetNetworkResponse, ListNetworksRequest,
    ListNetworksResponse, RemoveNetworkRequest, RemoveNetworkResponse,
};
use raft_store::{Store, Tables, Transaction, UpdateError};
use tonic::Status;

use super::filter::common;
use super::legacy::Client;
use super::request_id::RequestId;
use super::{Control, write};
use crate::error::{Error, status};
use crate::rules::edit::network::is_about_to_be_unused;
use crate::rules::published_ports::ingress;
use crate::rules::{capabilities, edit, validate};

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
    let networks = view.networks().iter().map(Arc::as_ref).chain(&planned).filter(|network| {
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
    validate::network_labels(&spec, None)?;
    let id = NetworkId::from_random(once);
    let created = api.store.update_once(&api.actor, once, |tx| {
        if tx.networks().get(&id).is_some() {
            return Ok(());
        }
        edit::network::create(tx, id.clone(), spec.clone())
    });
    created.await.map_err(status)?;
    let twin = |tables: &Tables| {
        edit::network::twin(tables, &id, &spec)
            .map(|other| (other.id.clone().into(), other.name().to_owned()))
    };
    write::yield_to_twin(&api.store, &api.actor, id.clone().into(), "network", twin).await?;
    let view = api.store.view();
    Ok(CreateNetworkResponse { network: view.networks().get(&id).map(|network| (&**network).into()) })
}

pub(super) async fn remove(
    api: &Control,
    request: RemoveNetworkRequest,
) -> Result<RemoveNetworkResponse, Status> {
    // The outcome does not matter: the update checks again whether the network is in use.
    let _ = tokio::time::timeout(TASKS_END_TIMEOUT, wait_for_ending_tasks(&api.store, &request)).await;
    let mut tasks_per_entry = usize::MAX;
    loop {
        let removed = api.store.update(&api.actor, |tx| remove_from(tx, &request, tasks_per_entry)).await;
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

/// Returns false if more than `limit` lost tasks keep the network.
fn remove_from(tx: &mut Transaction, request: &RemoveNetworkRequest, limit: usize) -> Result<bool, Error> {
    if planned_ingress(tx, &request.network_id, &request.name).is_some() {
        capabilities::check(tx, Capability::PublishedPorts)?;
        ingress::mark_removed(tx);
        return Ok(true);
    }
    let network = Arc::clone(find(tx, &request.network_id, &request.name)?);
    edit::network::remove(tx, &network, limit)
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

/// The ingress network before the first port has created it, if it is the one that is asked for. Lists do not have it.
fn planned_ingress(tables: &Tables, id: &str, name: &str) -> Option<Network> {
    ingress::planned(tables).filter(|it| it.id.as_str() == id || (id.is_empty() && it.name() == name))
}

/// Finds the network by id or, as the protocol allows, by name.
fn find<'a>(tables: &'a Tables, id: &str, name: &str) -> Result<&'a Arc<Network>, Error> {
    if id.is_empty() && !name.is_empty() {
        return tables.networks().by_name(name).ok_or_else(|| Error::not_found("network", name));
    }
    tables.networks().get(&id.into()).ok_or_else(|| Error::not_found("network", id))
}
