//! The networks of the swarm. A node that is not a manager has only those on which it runs containers, as in Docker.

use std::collections::BTreeSet;
use std::time::Duration;

use docker_json::answer::{network as json, to_value};
use docker_json::network::Swarm;
use docker_json::read;
use engine::network::local::{Attached, LocalNetworks};
use http::StatusCode;
use proto::local::InfoRequest;
use proto::model::{Network, Node, Service, Task, TaskState, is_node_local_driver};
use proto::wire::network_spec::ConfigFrom;
use proto::wire::{CreateNetworkRequest, NetworkSpec, RemoveNetworkRequest};
use swarm_client::Object as _;
use tokio::time::{Instant, sleep};

use crate::daemon::Daemon;
use crate::error::Error;

const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(5);
const ALLOCATION_POLL: Duration = Duration::from_millis(20);

pub async fn list(
    daemon: &Daemon,
    names: Vec<String>,
    id_prefixes: Vec<String>,
) -> Result<Vec<Network>, Error> {
    match daemon.list::<Network>(Network::filters(names, id_prefixes)).await {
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
    Ok(daemon.node().info(InfoRequest::QUICK).await?.into_inner().control_available)
}

/// All objects that may use a network.
async fn users(daemon: &Daemon) -> Result<(Vec<Task>, Vec<Service>, Vec<Node>), Error> {
    tokio::try_join!(
        daemon.list::<Task>(Default::default()),
        daemon.list::<Service>(Default::default()),
        daemon.list::<Node>(Default::default()),
    )
}

pub async fn inspect(daemon: &Daemon, network: &Network, verbose: bool) -> Result<json::Network, Error> {
    let (tasks, services, nodes) = users(daemon).await?;
    Ok(docker_json::network::inspect(
        network,
        &Swarm { tasks: &tasks, services: &services, nodes: &nodes },
        verbose,
    ))
}

/// A network as a node knows it that is not a manager: with its own containers only.
pub fn inspect_joined(network: &Network, attached: &[Attached]) -> json::Network {
    let containers = attached
        .iter()
        .map(|it| docker_json::network::container(network, &it.id, &it.name, &it.lease.addresses));
    json::Network { containers: containers.collect(), ..docker_json::network::listed(network) }
}

/// The managers do not know the config-only networks of this machine, so the spec gets the settings of the one that `ConfigFrom` names.
pub fn read_spec(networks: &LocalNetworks, json: &read::Object<'_>) -> Result<NetworkSpec, Error> {
    let mut spec = read::network_spec(json)?;
    let from: String = json.object("ConfigFrom")?.get("Network")?;
    if let Some(engine) = networks.find(&from).ok().filter(|source| source.spec.config_only) {
        let source = to_value(super::local::to_json(&engine, &[]));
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
        // Each node takes the options of a node-local driver from its own network of this name.
        spec.config_from =
            is_node_local_driver(&driver.name).then(|| ConfigFrom::Network(engine.name().to_owned()));
        if spec.config_from.is_none() {
            driver.options = source.driver_config.unwrap_or_default().options;
        }
        for (label, value) in source.annotations.unwrap_or_default().labels {
            annotations.labels.entry(label).or_insert(value);
        }
        (spec.ipam, spec.ipv6_enabled) = (source.ipam, source.ipv6_enabled);
    }
    Ok(spec)
}

/// Returns the id.
pub async fn create(daemon: &Daemon, spec: NetworkSpec) -> Result<String, Error> {
    let request = CreateNetworkRequest { spec: Some(spec) };
    Ok(daemon.control().create_network(request).await?.into_inner().network.unwrap_or_default().id)
}

/// Creates a network of a plugin whose scope is global, and removes it again unless this node's plugin accepts it. Returns the id.
pub async fn create_with_plugin(
    daemon: &Daemon,
    networks: &LocalNetworks,
    spec: NetworkSpec,
) -> Result<String, Error> {
    let id = create(daemon, spec).await?;
    let announced = async { Ok::<_, Error>(networks.allocate(&allocated(daemon, &id).await?).await?) };
    let announced = announced.await;
    if announced.is_err() {
        remove_by_id(daemon, &id).await?;
    }
    announced.map(|()| id)
}

/// Waits until the managers have chosen the subnets of a new network.
async fn allocated(daemon: &Daemon, id: &str) -> Result<Network, Error> {
    let deadline = Instant::now() + ALLOCATION_TIMEOUT;
    while Instant::now() < deadline {
        let network: Network = daemon.find(id).await?;
        if network.state.is_some() {
            return Ok(network);
        }
        sleep(ALLOCATION_POLL).await;
    }
    Err(Error::invalid(
        "the address pools of the swarm have no subnet for the network: choose one with --subnet",
    ))
}

pub async fn remove(daemon: &Daemon, networks: &LocalNetworks, network: &Network) -> Result<(), Error> {
    remove_by_id(daemon, network.id.as_str()).await?;
    networks.free(network).await;
    Ok(())
}

async fn remove_by_id(daemon: &Daemon, id: &str) -> Result<(), Error> {
    let request = RemoveNetworkRequest { network_id: id.to_owned(), name: String::new() };
    daemon.control().remove_network(request).await?;
    Ok(())
}

/// The networks that no service and no container has, and no task that is meant to run. A removal waits for the other tasks to end.
/// The ingress network is never among them.
pub async fn unused(daemon: &Daemon, networks: &[Network]) -> Result<BTreeSet<String>, Error> {
    let mut unused =
        BTreeSet::from_iter(networks.iter().filter(|it| !it.spec.ingress).map(|it| it.id.to_string()));
    if unused.is_empty() {
        return Ok(unused);
    }
    let (tasks, services, nodes) = users(daemon).await?;
    let existing = BTreeSet::from_iter(services.iter().map(|service| &service.id));
    let tasks = tasks.iter().filter(|task| {
        !task.status.state.is_terminal()
            && task.desired <= TaskState::Running
            && existing.contains(&task.service)
    });
    let of_tasks = tasks.flat_map(|task| &task.attachments).map(|attachment| attachment.network.as_str());
    let of_services =
        services.iter().flat_map(|service| &service.spec.task.networks).map(|it| it.network.as_str());
    let of_containers = nodes.iter().flat_map(|node| &node.containers).map(|it| it.network().as_str());
    for id in of_tasks.chain(of_services).chain(of_containers) {
        unused.remove(id);
    }
    Ok(unused)
}
