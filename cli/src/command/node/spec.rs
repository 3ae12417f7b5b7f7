//! Changes the spec of a node, for `node update`, `node promote` and `node demote`.

use anyhow::Result;
use proto::model::{NodeSpec, Role};
use proto::wire::{self, UpdateNodeRequest, UpdateNodeResponse, Version};
use tonic::Response;

use crate::client::save::save;
use crate::client::{Client, resolve};

/// Reads the node `name`, applies `change` to its spec and saves it. `change` returns whether there is anything to
/// save, and so does this function.
pub async fn update(
    client: &Client,
    name: &str,
    change: impl Fn(&mut NodeSpec) -> Result<bool>,
) -> Result<bool> {
    let mut is_changed = false;
    let saved = save(async || {
        let mut node = resolve::node(client, name).await?;
        is_changed = change(&mut node.spec)?;
        if !is_changed {
            return Ok(Ok(Response::new(UpdateNodeResponse::default())));
        }
        let request = UpdateNodeRequest {
            node_id: node.id.to_string(),
            node_version: Some(Version { index: node.meta.version }),
            spec: Some(wire::NodeSpec::from(&node.spec)),
        };
        Ok(client.control().update_node(request).await)
    });
    saved.await?;
    Ok(is_changed)
}

/// Changes the role of the nodes `names`, one after the other, and prints the result for each.
pub async fn set_role(client: &Client, names: &[String], role: Role) -> Result<()> {
    let (role_name, outcome) = match role {
        Role::Manager => ("manager", "promoted to a manager in the swarm"),
        Role::Worker => ("worker", "demoted in the swarm"),
    };
    for name in names {
        let set = |spec: &mut NodeSpec| Ok(std::mem::replace(&mut spec.desired_role, role) != role);
        if update(client, name, set).await? {
            try_println!("Node {name} {outcome}.")?;
        } else {
            try_println!("Node {name} is already a {role_name}.")?;
        }
    }
    Ok(())
}
