//! `node rm`: removes nodes from the swarm.

use anyhow::Result;
use clap::Args;
use proto::volume::ListRequest;
use proto::wire::RemoveNodeRequest;

use super::last_writes;
use crate::client::{Client, idempotent, resolve};
use crate::command::volume::known;
use crate::output::warning::warn;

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

            let request = RemoveNodeRequest { node_id: node.id.to_string(), force: self.force };
            idempotent::remove(request, async |request| client.control().remove_node(request).await).await
        };
        resolve::for_each(&self.nodes, remove).await
    }
}
