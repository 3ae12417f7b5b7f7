//! Looks on the nodes for volumes that exist before the stack does, so that its services start with their data.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use docker_json::answer::volume::List;
use proto::stack::{FoundVolume, StackSpec};

use crate::client::engine_api::EngineApi;
use crate::client::{Client, resolve};
use crate::command::volume::placements;
use crate::node_choice;
use crate::output::warning::warn;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Asks the nodes only if one of the volumes has no placement yet.
pub async fn find(client: &Client, spec: &StackSpec) -> Result<Vec<FoundVolume>> {
    let services = spec.services.iter().filter_map(|service| service.spec.as_ref());
    let mut wanted = BTreeSet::from_iter(services.flat_map(|spec| &spec.volume_group).map(String::as_str));
    if !wanted.is_empty() {
        let placements = placements::list(client).await?;
        wanted.retain(|name| !placements.contains_key(*name));
    }
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    if !client.is_admin().await? {
        let names = Vec::from_iter(wanted).join(", ");
        warn(format_args!(
            "only an admin can look for existing volumes on the nodes, so these may start empty: {names}"
        ));
        return Ok(Vec::new());
    }
    let list = async |api: &EngineApi| api.get(&["volumes"]).json::<List>().await;
    let answers = node_choice::ask(client, resolve::nodes(client).await?, TIMEOUT, list).await;
    for failure in &answers.failures {
        warn(format_args!("cannot look for the stack's volumes on {failure}"));
    }
    let mut found = Vec::new();
    for (node, listed) in answers.received {
        let names =
            listed.volumes.into_iter().map(|it| it.name).filter(|name| wanted.contains(name.as_str()));
        found.extend(names.map(|name| FoundVolume { name, node_id: node.id.to_string() }));
    }
    Ok(found)
}
