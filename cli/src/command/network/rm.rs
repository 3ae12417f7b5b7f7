//! `network rm`: removes networks.

use anyhow::Result;
use clap::Args;
use proto::wire::RemoveNetworkRequest;

use super::scope::{self, Found, NotFound};
use crate::client::{Client, idempotent, resolve};

#[derive(Debug, Args)]
pub struct Rm {
    /// Ignore names that do not exist
    #[arg(short, long)]
    force: bool,
    #[arg(required = true, value_name = "NETWORK")]
    networks: Vec<String>,
}

impl Rm {
    pub async fn run(self, client: &Client) -> Result<()> {
        let local = scope::local_networks_if_served(client).await;
        let remove = async |name: &str| {
            let found = match scope::find(client, &local, name).await {
                Err(error) if self.force && error.is::<NotFound>() => return Ok(()),
                found => found?,
            };
            let network = match found {
                // The engine also tells the network's plugin.
                Found::Swarm(network) if network.spec.is_node_local() => {
                    return client.engine().delete(&["networks", network.id.as_str()]).call().await;
                }
                Found::Swarm(network) => network,
                Found::Local { id } => return client.engine().delete(&["networks", &id]).call().await,
            };
            let request = RemoveNetworkRequest { name: String::new(), network_id: network.id.to_string() };
            idempotent::remove(request, async |request| client.control().remove_network(request).await).await
        };
        resolve::for_each(&self.networks, remove).await
    }
}
