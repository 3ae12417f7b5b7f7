//! `node inspect`: prints nodes as JSON.

use anyhow::Result;
use clap::Args;

use crate::client::Client;
use crate::consistency::ReadOptions;
use crate::format::InspectFormat;
use crate::resolve;

#[derive(Debug, Args)]
pub struct Inspect {
    #[command(flatten)]
    format: InspectFormat,
    #[command(flatten)]
    read_options: ReadOptions,
    /// Names or ids; "self" is this node
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

impl Inspect {
    pub async fn run(self, client: &Client) -> Result<()> {
        let client = &client.for_reads(self.read_options);
        let mut objects = Vec::new();
        for name in &self.nodes {
            objects.push(docker_json::node::inspect(&resolve::node(client, name).await?));
        }
        self.format.print(&objects)
    }
}
