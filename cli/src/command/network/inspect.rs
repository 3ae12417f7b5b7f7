//! `network inspect`: prints networks as JSON.

use anyhow::Result;
use clap::Args;
use docker_json::answer::to_value;
use proto::model::{Node, Service};
use proto::wire::list_tasks_request::Filters;

use super::scope::{self, Found};
use crate::client::Client;
use crate::client::consistency::ReadOptions;
use crate::client::resolve::{self, Named as _};
use crate::output::format::InspectFormat;

#[derive(Debug, Args)]
pub struct Inspect {
    #[command(flatten)]
    format: InspectFormat,
    #[command(flatten)]
    read_options: ReadOptions,
    /// Show services with their tasks, and the tunnel address of each node
    #[arg(short, long)]
    verbose: bool,
    #[arg(required = true, value_name = "NETWORK")]
    networks: Vec<String>,
}

impl Inspect {
    pub async fn run(self, client: &Client) -> Result<()> {
        let client = &client.for_reads(self.read_options);
        let local = scope::local_networks_if_served(client).await;
        let mut networks = Vec::new();
        for name in &self.networks {
            networks.push(scope::find(client, &local, name).await?);
        }
        let (mut tasks, mut nodes, mut services) = (Vec::new(), Vec::new(), Vec::new());
        if networks.iter().any(|network| matches!(network, Found::Swarm(_))) {
            tasks = resolve::tasks(client, Filters::default()).await?;
            nodes = Node::list(client, vec![], vec![]).await?;
            services = Service::list(client, vec![], vec![]).await?;
        }
        let swarm = docker_json::network::Swarm { tasks: &tasks, services: &services, nodes: &nodes };
        let mut objects = Vec::new();
        for network in &networks {
            objects.push(match network {
                Found::Swarm(network) => {
                    to_value(docker_json::network::inspect(network, &swarm, self.verbose))
                }
                Found::Local { id } => client.engine().get(&["networks", id]).json().await?,
            });
        }
        self.format.print(&objects)
    }
}
