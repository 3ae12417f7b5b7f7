//! Finds networks in both scopes: those of the swarm through the managers, and those of this machine through the
//! Engine API.

use anyhow::{Result, bail};
use docker_json::answer::network::Network as LocalNetwork;
use proto::local::InfoRequest;
use proto::local::info_response::State;
use proto::model::Network;

use crate::client::{Answer as _, Client, resolve};
use crate::filter;
use crate::output::warning::warn;

/// The networks that every machine has.
const BUILT_IN: [&str; 3] = ["bridge", "host", "none"];

pub enum Found {
    Swarm(Box<Network>),
    Local { id: String },
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotFound(String);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Standalone,
    Worker,
}

/// Returns the role of a node that has no networks of a swarm to show. `None`: the node is a manager, or may be one
/// that cannot answer now.
pub async fn role_without_manager(client: &Client) -> Option<Role> {
    let info = client.node().info(InfoRequest::QUICK).await.answer().ok()?;
    match info.state() {
        State::Inactive => Some(Role::Standalone),
        State::Active if !info.control_available => Some(Role::Worker),
        _ => None,
    }
}

pub fn is_built_in(network: &LocalNetwork) -> bool {
    BUILT_IN.contains(&network.name.as_str())
}

/// Lists the networks of this machine.
pub async fn local_networks(client: &Client) -> Result<Vec<LocalNetwork>> {
    let filters = filter::parameter(&[("scope".into(), "local".into())]);
    client.engine().get(&["networks"]).optional("filters", filters).json().await
}

/// Like `local_networks`, for a command that the managers can serve without them.
pub async fn local_networks_if_served(client: &Client) -> Vec<LocalNetwork> {
    if !client.engine().is_served() {
        return Vec::new();
    }
    local_networks(client).await.unwrap_or_else(|error| {
        warn(format!("the networks of this machine are left out: {error:#}"));
        Vec::new()
    })
}

/// Finds a network of the swarm, or one of `local`. A whole name or id counts before the beginning of an id, and then
/// the swarm before this machine.
pub async fn find(client: &Client, local: &[LocalNetwork], wanted: &str) -> Result<Found> {
    let found_locally = |network: &LocalNetwork| Ok(Found::Local { id: network.id.clone() });
    let exact = local.iter().find(|network| network.id == wanted || network.name == wanted);
    let is_exact = |network: &Network| network.id.as_str() == wanted || network.name() == wanted;
    let refusal = match (resolve::find_optional::<Network>(client, wanted).await, exact) {
        (Ok(Some(network)), _) if exact.is_none() || is_exact(&network) => {
            return Ok(Found::Swarm(network.into()));
        }
        (_, Some(network)) => return found_locally(network),
        (Err(error), None) if wanted.is_empty() || role_without_manager(client).await.is_none() => {
            return Err(error);
        }
        (in_swarm, None) => in_swarm.err(),
    };
    let by_prefix = Vec::from_iter(local.iter().filter(|network| network.id.starts_with(wanted)));
    match (&by_prefix[..], refusal) {
        ([network], _) => found_locally(network),
        ([], None) => Err(NotFound(format!("no such network: {wanted}")).into()),
        ([], Some(refusal)) => {
            Err(refusal.context(NotFound(format!("no such network on this machine: {wanted}"))))
        }
        (several, _) => bail!("{wanted} matches {} networks: use the name or a longer id", several.len()),
    }
}
