//! Explains why a stack cannot use a network from `docker network create`, which many projects' instructions begin with.

use anyhow::Result;
use compose::Project;
use proto::model::Network;

use crate::client::{Client, resolve};

/// Fails if an external network of the project is missing in the swarm, but exists on this machine.
pub async fn explain(client: &Client, project: &Project) -> Result<()> {
    let external =
        project.root().entries("networks").filter(|(_, node)| node.bool_of("external") == Some(true));
    for (key, node) in external {
        let name = node.text_of("name").unwrap_or(key);
        let is_missing = matches!(resolve::find_optional::<Network>(client, name).await, Ok(None));
        if is_missing && client.engine().get(&["networks", name]).json::<serde_json::Value>().await.is_ok() {
            return Err(node
                .says(format!(
                    "network {name} exists only on this node, and a stack needs one of the swarm: replace it with \
                     \"docker network rm {name}\" and \"swarmctl network create --driver overlay --attachable {name}\""
                ))
                .into());
        }
    }
    Ok(())
}
