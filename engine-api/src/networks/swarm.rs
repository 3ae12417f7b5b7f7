//! The networks of the swarm. A node that is not a manager has only those on which its users run containers, as in Docker.

use std::collections::BTreeSet;

use docker_json::network::Swarm;
use docker_json::read;
use engine::local::networks::Attached;
use http::StatusCode;
use proto::local::InfoRequest;
use proto::model::{Network, Node, Service, Task};
use proto::wire::{CreateNetworkRequest, RemoveNetworkRequest};
use serde_json::Value;

use crate::daemon::{Daemon, Object};
use crate::error::Error;

pub async fn list(
    daemon: &Daemon,
    names: Vec<String>,
    id_prefixes: Vec<String>,
) -> Result<Vec<Network>, Error> {
    match Network::list(daemon, Network::filters(names, id_prefixes)).await {
        Err(_) if !is_manager(daemon).await? => Ok(Vec::new()),
        listed => listed,
    }
}

pub async fn find(daemon: &Daemon, wanted: &str) -> Result<Network, Error> {
    match daemon.find(wanted).await {
        Err(error) if error.status != StatusCode::NOT_FOUND && !is_manager(daemon).await? => {
            Err(Error::not_found(Network::KIND, wanted))
        }
        found => found,
    }
}

async fn is_manager(daemon: &Daemon) -> Result<bool, Error> {
    Ok(daemon.node().info(InfoRequest {}).await?.into_inner().control_available)
}

/// All objects that may use a network.
async fn users(daemon: &Daemon) -> Result<(Vec<Task>, Vec<Service>, Vec<Node>), Error> {
    tokio::try_join!(
        Task::list(daemon, Default::default()),
        Service::list(daemon, Default::default()),
        Node::list(daemon, Default::default()),
    )
}

pub async fn inspect(daemon: &Daemon, network: &Network, verbose: bool) -> Result<Value, Error> {
    let (tasks, services, nodes) = users(daemon).await?;
    Ok(docker_json::network::inspect(
        network,
        &Swarm { tasks: &tasks, services: &services, nodes: &nodes },
        verbose,
    ))
}

/// A network as a node knows it that is not a manager: with its own containers only.
pub fn inspect_joined(network: &Network, attached: &[Attached]) -> Value {
    let containers =
        attached.iter().map(|it| docker_json::network::container(&it.id, &it.name, &it.lease.addresses));
    let mut json = docker_json::network::listed(network);
    json["Containers"] = Value::Object(containers.collect());
    json
}

/// Returns the id. `source` is the JSON of the config-only network of this machine that `ConfigFrom` names. The managers do not know that
/// one, so they get its settings.
pub async fn create(
    daemon: &Daemon,
    json: &read::Object<'_>,
    source: Option<Value>,
) -> Result<String, Error> {
    let mut spec = read::network_spec(json)?;
    if let Some(source) = source {
        let source = read::network_spec(&read::Object::new(&source)?)?;
        let (driver, annotations) =
            (spec.driver_config.get_or_insert_default(), spec.annotations.get_or_insert_default());
        if spec.ipv6_enabled
            || !driver.options.is_empty()
            || spec.ipam.iter().any(|ipam| !ipam.configs.is_empty())
        {
            return Err(json
                .error("ConfigFrom", "the network cannot have subnets or options of its own")
                .into());
        }
        driver.options = source.driver_config.unwrap_or_default().options;
        for (label, value) in source.annotations.unwrap_or_default().labels {
            annotations.labels.entry(label).or_insert(value);
        }
        (spec.ipam, spec.ipv6_enabled, spec.config_from) = (source.ipam, source.ipv6_enabled, None);
    }
    let request = CreateNetworkRequest { spec: Some(spec) };
    Ok(daemon.control().create_network(request).await?.into_inner().network.unwrap_or_default().id)
}

pub async fn remove(daemon: &Daemon, network: &Network) -> Result<(), Error> {
    let request = RemoveNetworkRequest { network_id: network.id.to_string(), name: String::new() };
    daemon.control().remove_network(request).await?;
    Ok(())
}

/// The networks that no service and no container has, and no task that has not ended. The ingress network is never among them.
pub async fn unused(daemon: &Daemon, networks: &[Network]) -> Result<BTreeSet<String>, Error> {
    let mut unused =
        BTreeSet::from_iter(networks.iter().filter(|it| !it.spec.ingress).map(|it| it.id.to_string()));
    if unused.is_empty() {
        return Ok(unused);
    }
    let (tasks, services, nodes) = users(daemon).await?;
    let tasks = tasks.iter().filter(|task| !task.status.state.is_terminal());
    let of_tasks = tasks.flat_map(|task| &task.attachments).map(|attachment| attachment.network.as_str());
    let of_services =
        services.iter().flat_map(|service| &service.spec.task.networks).map(|it| it.network.as_str());
    let of_containers = nodes.iter().flat_map(|node| &node.containers).map(|it| it.network().as_str());
    for id in of_tasks.chain(of_services).chain(of_containers) {
        unused.remove(id);
    }
    Ok(unused)
}
