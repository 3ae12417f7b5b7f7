//! Lists, creates and removes the networks of the swarm.

use docker_json::network::Swarm;
use docker_json::read;
use engine::local::Local;
use http::StatusCode;
use proto::local::InfoRequest;
use proto::model::{Network, Node, OVERLAY_DRIVER, Service, Task};
use proto::wire::{CreateNetworkRequest, RemoveNetworkRequest, list_networks_request};
use serde_json::json;

use crate::daemon::{Daemon, Object};
use crate::error::Error;
use crate::filters::Filters;
use crate::request::Request;
use crate::response::{self, Answer};

const FILTERS: [&str; 6] = ["id", "name", "label", "driver", "scope", "type"];

pub async fn route(daemon: &Daemon, _: &Local, method: &str, path: &[&str], request: Request) -> Answer {
    match (method, path) {
        ("GET", ["networks"]) => list(daemon, request).await,
        ("POST", ["networks", "create"]) => create(daemon, request).await,
        ("GET", ["networks", name]) => inspect(daemon, name, request).await,
        ("DELETE", ["networks", name]) => remove(daemon, name).await,
        _ => Err(Error::unsupported_endpoint(method, path)),
    }
}

async fn list(daemon: &Daemon, request: Request) -> Answer {
    let filters = Filters::parse(request.parameter("filters"), &FILTERS)?;
    filters.choices("type", &[("custom", ()), ("builtin", ())])?;
    let wanted =
        list_networks_request::Filters { id_prefixes: filters.values("id").to_vec(), ..Default::default() };
    let networks = match Network::list(daemon, wanted).await {
        // In Docker, this list works on every node.
        Err(_) if !daemon.node().info(InfoRequest {}).await?.into_inner().control_available => Vec::new(),
        listed => listed?,
    };
    let matches = |network: &&Network| {
        filters.any("name", |pattern| has_name(network.name(), pattern))
            && filters.has_labels("label", &network.spec.annotations.labels)
            && filters.any("driver", |driver| driver == network.spec.driver.name)
            && filters.any("scope", |scope| scope.eq_ignore_ascii_case("swarm"))
            && filters.any("type", |kind| kind.eq_ignore_ascii_case("custom"))
    };
    Ok(response::list(networks.iter().filter(matches).map(docker_json::network::listed)))
}

/// The pattern is a part of the name. Scripts anchor it as in a regular expression to get one network.
fn has_name(name: &str, pattern: &str) -> bool {
    let part = pattern.trim_start_matches('^').trim_end_matches('$');
    match (pattern.starts_with('^'), pattern.ends_with('$')) {
        (true, true) => name == part,
        (true, false) => name.starts_with(part),
        (false, true) => name.ends_with(part),
        (false, false) => name.contains(part),
    }
}

async fn inspect(daemon: &Daemon, name: &str, request: Request) -> Answer {
    if !["", "swarm"].contains(&request.parameter("scope")) {
        return Err(Error::not_found(Network::KIND, name));
    }
    let network = daemon.find(name).await?;
    let (tasks, services, nodes) = tokio::try_join!(
        Task::list(daemon, Default::default()),
        Service::list(daemon, Default::default()),
        Node::list(daemon, Default::default()),
    )?;
    let swarm = Swarm { tasks: &tasks, services: &services, nodes: &nodes };
    Ok(response::json(&docker_json::network::inspect(&network, &swarm, request.flag("verbose"))))
}

async fn create(daemon: &Daemon, mut request: Request) -> Answer {
    let json = request.json().await?;
    let json = read::Object::new(&json)?;
    let (driver, scope): (String, String) = (json.get("Driver")?, json.get("Scope")?);
    let has_driver = driver == OVERLAY_DRIVER || json.get("ConfigOnly")?;
    if !has_driver || scope.eq_ignore_ascii_case("local") {
        return Err(Error::unsupported("a network that is not an overlay of the swarm (--driver overlay)"));
    }
    let request = CreateNetworkRequest { spec: Some(read::network_spec(&json)?) };
    let network = daemon.control().create_network(request).await?.into_inner().network.unwrap_or_default();
    Ok(response::created(&json!({ "Id": network.id, "Warning": "" })))
}

async fn remove(daemon: &Daemon, name: &str) -> Answer {
    let network: Network = daemon.find(name).await?;
    daemon
        .control()
        .remove_network(RemoveNetworkRequest { network_id: network.id.into(), name: String::new() })
        .await?;
    Ok(response::empty(StatusCode::NO_CONTENT))
}
