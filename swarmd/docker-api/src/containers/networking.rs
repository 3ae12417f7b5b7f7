//! Reads the networks, links and ports of a container, and connects it to further networks.

use std::collections::BTreeSet;
use std::net::IpAddr;

use docker_json::read::Object;
use engine::Engine;
use engine::container::Spec;
use engine::network::local::{ContainerNetworking, EndpointConfig, Link, PortBinding};
use http::StatusCode;
use serde_json::{Map, Value};

use super::config::with_protocol;
use super::host_config::is_one_word;
use super::{find, of_user, referenced};
use crate::error::Error;
use crate::networks::endpoints::{parse_port, read_endpoint, read_mac, read_port_bindings};
use crate::request::Request;
use crate::response::{self, Answer};

const DEFAULT_BRIDGE: &str = "bridge";

pub async fn connect(engine: &Engine, network: &str, mut request: Request) -> Answer {
    let body = request.json().await?;
    let json = Object::new(&body)?;
    let container = find(engine, &json.get::<String>("Container")?).await?;
    let endpoint = endpoint(engine, network, &json.object("EndpointConfig")?)?;
    engine.containers.connect(of_user(&container)?, endpoint).await?;
    Ok(response::empty(StatusCode::OK))
}

pub async fn disconnect(engine: &Engine, network: &str, mut request: Request) -> Answer {
    let name: String = Object::new(&request.json().await?)?.get("Container")?;
    engine.containers.disconnect(of_user(&find(engine, &name).await?)?, network.to_owned()).await?;
    Ok(response::empty(StatusCode::OK))
}

/// Also sets the parts of `spec` that concern networks.
pub async fn read(engine: &Engine, json: &Object<'_>, spec: &mut Spec) -> Result<ContainerNetworking, Error> {
    let host = json.object("HostConfig")?;
    let mut networking = ContainerNetworking {
        ports: read_port_bindings(&host)?,
        nameservers: host.get::<Vec<IpAddr>>("Dns")?,
        resolver: spec.config.dns.clone(),
        ..ContainerNetworking::default()
    };
    let bound: Map<String, Value> = host.get("PortBindings")?;
    let exposed = spec.exposed_ports.drain(..).chain(bound.keys().map(|port| with_protocol(port)));
    spec.exposed_ports = Vec::from_iter(BTreeSet::from_iter(exposed));
    if host.get("PublishAllPorts")? {
        publish_others(&mut networking.ports, &spec.exposed_ports)?;
    }

    let mode: String =
        if json.get("NetworkDisabled")? { "none".to_owned() } else { host.get("NetworkMode")? };
    let mut links = links(engine, &host)?;
    if let Some(other) = mode.strip_prefix("container:") {
        let has_own = !networking.ports.is_empty() || !networking.nameservers.is_empty() || !links.is_empty();
        if has_own
            || !spec.config.hostname.is_empty()
            || endpoints(engine, json, &mode)?.iter().any(has_settings)
        {
            let reason = "a container on another's network has no addresses, ports, name servers, links or host name of its own";
            return Err(host.error("NetworkMode", reason).into());
        }
        spec.network_of = Some(referenced(engine, &host, "NetworkMode", other).await?.id);
        return Ok(networking);
    }
    networking.endpoints = endpoints(engine, json, &mode)?;
    let first = &mut networking.endpoints[0];
    links.append(&mut first.links);
    links.sort_by(|one, other| one.alias.cmp(&other.alias));
    links.dedup_by(|one, other| (&one.alias, &one.container) == (&other.alias, &other.container));
    match first.network.as_str() {
        DEFAULT_BRIDGE => {
            links
                .iter()
                .try_for_each(|link| check_link(engine, link))
                .map_err(|reason| host.error("Links", reason))?;
            spec.links = links;
        }
        "host" | "none" if !links.is_empty() => {
            return Err(host.error("Links", format!("the network {mode} has none")).into());
        }
        "host" | "none" if first.mac.is_some() => {
            return Err(json.error("MacAddress", format!("the network {mode} has none")).into());
        }
        _ => first.links = links,
    }
    Ok(networking)
}

/// A link on the default bridge needs a container that exists and has an address of its own.
fn check_link(engine: &Engine, link: &Link) -> Result<(), String> {
    let missing = |error| format!("could not get container for {}: {error}", link.container);
    let other = engine.containers.find(&link.container).map_err(missing)?;
    if other.spec.config.host_network {
        return Err(format!("container {} is on the host's network: use the host's address", other.name));
    }
    Ok(())
}

/// Gives each exposed port that has no binding a free port of the host.
fn publish_others(bindings: &mut Vec<PortBinding>, exposed: &[String]) -> Result<(), Error> {
    let bound =
        BTreeSet::from_iter(bindings.iter().map(|binding| (binding.container_port, binding.protocol)));
    for port in exposed {
        bindings.extend(
            Some(parse_port(port)?).filter(|any| !bound.contains(&(any.container_port, any.protocol))),
        );
    }
    Ok(())
}

fn has_settings(endpoint: &EndpointConfig) -> bool {
    *endpoint != EndpointConfig { network: endpoint.network.clone(), ..EndpointConfig::default() }
}

/// The network of `NetworkMode` comes first. There is at least one.
fn endpoints(engine: &Engine, json: &Object<'_>, mode: &str) -> Result<Vec<EndpointConfig>, Error> {
    let name_of =
        |network: &str| if ["", "default"].contains(&network) { DEFAULT_BRIDGE } else { network }.to_owned();
    let given: Map<String, Value> = json.object("NetworkingConfig")?.get("EndpointsConfig")?;
    let read =
        |(network, settings): (&String, &Value)| endpoint(engine, &name_of(network), &Object::new(settings)?);
    let mut endpoints = given.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    let main = name_of(mode);
    let is_main = |endpoint: &EndpointConfig| engine.networks.is_same(&endpoint.network, &main);
    match endpoints.iter().position(is_main) {
        Some(place) => endpoints[..=place].rotate_right(1),
        // A client that names only endpoints wants only those.
        None if !endpoints.is_empty() && ["", "default"].contains(&mode) => {}
        None => endpoints.insert(0, EndpointConfig { network: main, ..EndpointConfig::default() }),
    }
    // Clients before API 1.44 send the MAC address here.
    endpoints[0].mac = endpoints[0].mac.or(read_mac(json)?);
    Ok(endpoints)
}

fn endpoint(engine: &Engine, network: &str, json: &Object<'_>) -> Result<EndpointConfig, Error> {
    Ok(EndpointConfig { links: links(engine, json)?, ..read_endpoint(network, json)? })
}

/// Reads `name`, `name:alias`, or `/name:/container/alias` as `inspect` shows it in Docker.
fn links(engine: &Engine, json: &Object<'_>) -> Result<Vec<Link>, Error> {
    let link = |text: &String| {
        let invalid = |reason: String| json.error("Links", format!("{text:?}: {reason}"));
        let (name, alias) = text.split_once(':').unwrap_or((text, text));
        let alias = alias.rsplit('/').next().filter(|alias| is_one_word(alias) && !alias.contains('='));
        let alias = alias.ok_or_else(|| invalid("expected container[:alias]".to_owned()))?;
        // In DNS, a link may lead to a container that is created later.
        let container = engine
            .containers
            .find(name)
            .map_or_else(|_| name.trim_start_matches('/').to_owned(), |other| other.id);
        Ok(Link { container, alias: alias.to_owned() })
    };
    json.get::<Vec<String>>("Links")?.iter().map(link).collect()
}
