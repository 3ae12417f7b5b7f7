//! `node rm`: removes nodes from the swarm.

use anyhow::Result;
use clap::Args;
use proto::model::{Node, NodeState, Role};
use proto::volume::{ListNodeDataRequest, ListRequest};
use proto::wire::RemoveNodeRequest;

use super::last_writes;
use crate::client::{Client, idempotent, resolve};
use crate::command::volume::known;
use crate::output::warning::{note, warn};

#[derive(Debug, Args)]
pub struct Rm {
    /// Remove a node even if it is not down, or a manager that is lost for good
    #[arg(short, long)]
    force: bool,
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

impl Rm {
    pub async fn run(self, client: &Client) -> Result<()> {
        // A manager that cannot list volumes must not fail the command.
        let volumes = known::list(client, ListRequest::default()).await.unwrap_or_default();
        let remove = async |name: &str| {
            let node = resolve::node(client, name).await?;
            last_writes::warnings(&volumes, &node).iter().for_each(warn);
            if self.force || node.status.state == NodeState::Down {
                name_data(client, &node).await;
            }

            let request = RemoveNodeRequest { node_id: node.id.to_string(), force: self.force };
            idempotent::remove(request, async |request| client.control().remove_node(request).await).await?;

            if self.force {
                note(how_to_lock_out(&node));
            }
            Ok(())
        };
        resolve::for_each(&self.nodes, remove).await
    }
}

/// A manager has known both tokens and the root's key, even if it has been demoted while it was away.
fn how_to_lock_out(node: &Node) -> String {
    let command = match node.certificate.role {
        Role::Manager => "swarm ca --rotate",
        Role::Worker => "swarm join-token --rotate worker",
    };
    format!("If you no longer trust {}, keep it from joining again: swarmctl {command}", node.name())
}

/// A manager of an earlier release cannot list the data, which must not fail the command.
async fn name_data(client: &Client, node: &Node) {
    let request = ListNodeDataRequest { node_id: node.id.to_string() };
    let listed = client.for_local_reads().volumes().list_node_data(request).await;
    let listed = listed.map(tonic::Response::into_inner).unwrap_or_default();

    for subject in listed.subjects {
        warn(format_args!("node {} takes data out of the swarm: {subject}", node.name()));
    }
    listed.remedies.iter().for_each(note);
}
