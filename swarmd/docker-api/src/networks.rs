//! Lists, creates and removes networks: those of this machine, and on a manager those of the swarm.

pub mod endpoints;
mod local;
mod swarm;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use docker_json::answer::common::Pruned;
use docker_json::answer::network::Created;
use docker_json::read;
use engine::Engine;
use engine::network::local::{Attached, LocalNetworks, Scope, is_built_in};
use http::StatusCode;
use proto::model::{Network, NetworkMode, OVERLAY_DRIVER, is_node_local_driver};
use swarm_client::Filters;

use crate::daemon::Daemon;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};
use crate::version::Version;

const FILTERS: [&str; 7] = ["id", "name", "label", "driver", "scope", "type", "dangling"];
const PRUNE_FILTERS: [&str; 3] = ["label", "label!", "until"];
const LOCAL: &str = "local";
const SWARM: &str = "swarm";
/// Before this version, the list shows the containers of each network.
const LISTS_NO_CONTAINERS: Version = Version(1, 28);

/// The properties by which networks of both scopes are filtered.
struct Summary<'a> {
    id: &'a str,
    name: &'a str,
    driver: &'a str,
    scope: &'a str,
    labels: &'a BTreeMap<String, String>,
    is_dangling: bool,
}

pub async fn list(daemon: &Daemon, engine: &Engine, request: Request) -> Answer {
    let networks = &engine.networks;
    let filters = Filters::parse(request.parameter("filters"), &FILTERS)?;
    let built_in = filters.choices("type", &[("custom", false), ("builtin", true)])?;
    let (dangling, names) = (filters.switch("dangling")?, filters.names()?);
    let has_scope = |scope: &str| filters.any("scope", |wanted| wanted.eq_ignore_ascii_case(scope));
    let matches = |it: Summary<'_>| {
        filters.any("id", |prefix| it.id.starts_with(prefix))
            && names.is_match(it.name)
            && filters.has_labels("label", it.labels)
            && filters.any("driver", |driver| driver == it.driver)
            && has_scope(it.scope)
            && (built_in.is_empty() || built_in.contains(&(it.scope == LOCAL && is_built_in(it.name))))
            && dangling.is_none_or(|wanted| wanted == it.is_dangling)
    };
    let mut of_swarm = if has_scope(SWARM) {
        swarm::list(daemon, Vec::new(), filters.values("id").to_vec()).await?
    } else {
        Vec::new()
    };
    let unused = if dangling.is_none() { BTreeSet::new() } else { swarm::unused(daemon, &of_swarm).await? };
    if of_swarm.is_empty() {
        of_swarm.extend(joined(engine).await?.iter().map(|(network, _)| Network::clone(network)));
    }
    let of_swarm = of_swarm.iter().filter(|network| {
        let (id, name, spec) = (network.id.as_str(), network.name(), &network.spec);
        let labels = &spec.annotations.labels.to_map();
        matches(Summary {
            id,
            name,
            driver: &spec.driver.name,
            scope: SWARM,
            labels,
            is_dangling: unused.contains(id),
        })
    });
    let of_machine = networks.list().into_iter().filter(|network| {
        let engine::network::local::NetworkSpec { name, driver, labels, .. } = &network.spec;
        let is_dangling = !network.is_built_in() && !networks.is_in_use(network);
        matches(Summary { id: &network.id, name, driver, scope: LOCAL, labels, is_dangling })
    });
    let of_machine = of_machine.map(|network| {
        let has_containers = request.api_version < LISTS_NO_CONTAINERS;
        local::to_json(&network, &if has_containers { networks.attached(&network) } else { Vec::new() })
    });
    Ok(response::list(of_machine.chain(of_swarm.map(docker_json::network::listed))))
}

/// The networks of the swarm on which tasks or users' containers of this machine run, with these. A worker knows no others.
async fn joined(engine: &Engine) -> Result<Vec<(Arc<Network>, Vec<Attached>)>, Error> {
    let mut all = BTreeMap::new();
    for (network, attached) in
        engine.networks.swarm_attachments().into_iter().chain(engine.tasks.attachments().await?)
    {
        all.entry(network.id.clone()).or_insert_with(|| (network, Vec::new())).1.push(attached);
    }
    Ok(all.into_values().collect())
}

enum Found {
    Local(Arc<engine::network::local::Network>),
    Swarm(Box<Network>),
    /// A network of the swarm that this node knows only from these containers.
    Joined(Arc<Network>, Vec<Attached>),
}

/// A whole name or id counts before the beginning of an id, and then this machine before the swarm. An empty scope means both.
async fn find(daemon: &Daemon, engine: &Engine, wanted: &str, scope: &str) -> Result<Found, Error> {
    let missing = || Error::not_found("network", wanted);
    // Docker's client looks for the networks of a service in the scope of the swarm, also for `host` and `none`.
    let of_machine = match engine.networks.find(wanted) {
        found if ["", LOCAL].contains(&scope) => found.map_err(Error::from),
        Ok(network) if scope == SWARM && NetworkMode::of_network(network.name()).network().is_some() => {
            Ok(network)
        }
        _ => Err(missing()),
    };
    let is_whole = of_machine.as_ref().is_ok_and(|network| network.name() == wanted || network.id == wanted);
    if is_whole || !["", SWARM].contains(&scope) {
        return of_machine.map(Found::Local);
    }
    match swarm::find(daemon, wanted).await {
        Ok(network) if of_machine.is_err() || network.name() == wanted => Ok(Found::Swarm(Box::new(network))),
        Err(error) if of_machine.is_err() && error.status != StatusCode::NOT_FOUND => Err(error),
        _ if of_machine.is_ok() || wanted.is_empty() => of_machine.map(Found::Local),
        _ => {
            let is_wanted =
                |network: &Network| network.name() == wanted || network.id.as_str().starts_with(wanted);
            match joined(engine).await?.into_iter().find(|(network, _)| is_wanted(network)) {
                Some((network, attached)) => Ok(Found::Joined(network, attached)),
                None => of_machine.map(Found::Local),
            }
        }
    }
}

pub async fn inspect(daemon: &Daemon, engine: &Engine, name: &str, request: Request) -> Answer {
    let json = match find(daemon, engine, name, request.parameter("scope")).await? {
        Found::Local(network) => local::to_json(&network, &engine.networks.attached(&network)),
        Found::Swarm(network) => swarm::inspect(daemon, &network, request.flag("verbose")).await?,
        Found::Joined(network, attached) => swarm::inspect_joined(&network, &attached),
    };
    Ok(response::json(&json))
}

pub async fn create(daemon: &Daemon, networks: &LocalNetworks, mut request: Request) -> Answer {
    let json = request.json().await?;
    let json = read::Object::new(&json)?;
    let (name, driver, scope): (String, String, String) =
        (json.get("Name")?, json.get("Driver")?, json.get("Scope")?);
    let (is_overlay, is_config_only) = (driver == OVERLAY_DRIVER, json.get::<bool>("ConfigOnly")?);
    let is_node_local = is_node_local_driver(&driver) && !is_config_only;
    let is_global = is_node_local && networks.scope_of(&driver).await? == Scope::Global;
    let is_of_swarm = match scope.to_ascii_lowercase().as_str() {
        "" => is_overlay || is_global,
        LOCAL if is_overlay => return Err(Error::invalid("an overlay network cannot have the scope local")),
        LOCAL => false,
        SWARM if !is_config_only && ["host", "null"].contains(&driver.as_str()) => {
            return Err(Error::unsupported("the scope swarm with the driver host or null"));
        }
        SWARM if !is_config_only && driver.is_empty() => {
            return Err(Error::invalid("the scope swarm needs a driver, such as overlay or bridge"));
        }
        SWARM => true,
        _ => return Err(json.error("Scope", format!("{scope:?} is not one of local, swarm")).into()),
    };
    let exists = || Error::from(engine::network::local::Error::Exists(name.clone()));
    let id = if is_of_swarm {
        if networks.find(&name).is_ok_and(|network| network.name() == name) {
            return Err(exists());
        }
        if is_node_local {
            networks.check_for_swarm(local::read_spec(&json)?)?;
        }
        let mut spec = swarm::read_spec(networks, &json)?;
        // Users who name no scope expect to run containers on the network, as on one of this machine.
        spec.attachable |= is_global && scope.is_empty();
        match is_global {
            true => swarm::create_with_plugin(daemon, networks, spec).await?,
            false => swarm::create(daemon, spec).await?,
        }
    } else {
        let spec = local::read_spec(&json)?;
        // The networks of this machine do not depend on the swarm, so an error here is no reason to refuse.
        let namesakes = swarm::list(daemon, vec![name.clone()], Vec::new()).await.unwrap_or_default();
        if namesakes.iter().any(|network| network.name() == name) {
            return Err(exists());
        }
        networks.create(spec).await?.id.clone()
    };
    Ok(response::created(&Created { id, warning: String::new() }))
}

pub async fn remove(daemon: &Daemon, engine: &Engine, name: &str) -> Answer {
    let networks = &engine.networks;
    match find(daemon, engine, name, "").await? {
        Found::Local(network) => networks.remove(&network.id).await?,
        Found::Swarm(network) => swarm::remove(daemon, networks, &network).await?,
        // The node answers that it is not a manager.
        Found::Joined(network, _) => swarm::remove(daemon, networks, &network).await?,
    }
    Ok(response::empty(StatusCode::NO_CONTENT))
}

/// A network that cannot be removed is passed over, since somebody has begun to use it. Config-only networks stay, as in Docker.
pub async fn prune(daemon: &Daemon, networks: &LocalNetworks, request: Request) -> Answer {
    let filters = Filters::parse(request.parameter("filters"), &PRUNE_FILTERS)?;
    let until = filters.until()?;
    let is_chosen = |labels: &BTreeMap<String, String>, created| {
        filters.has_prune_labels(labels) && until.is_none_or(|until| created <= until)
    };
    let of_swarm = swarm::list(daemon, Vec::new(), Vec::new()).await?;
    let unused = swarm::unused(daemon, &of_swarm).await?;
    let mut deleted = Vec::new();
    for network in networks.list() {
        if !network.spec.config_only
            && is_chosen(&network.spec.labels, network.created)
            && networks.remove(&network.id).await.is_ok()
        {
            deleted.push(network.name().to_owned());
        }
    }
    for network in of_swarm.iter().filter(|it| unused.contains(it.id.as_str()) && !it.spec.is_config_only()) {
        if is_chosen(&network.spec.annotations.labels.to_map(), network.meta.created_at)
            && swarm::remove(daemon, networks, network).await.is_ok()
        {
            deleted.push(network.name().to_owned());
        }
    }
    Ok(response::json(&Pruned { networks: Some(deleted), ..Pruned::default() }))
}
