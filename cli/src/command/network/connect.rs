//! `network connect` and `network disconnect`: change the networks of a container, also while it runs.

use anyhow::Result;
use clap::Args;
use serde_json::json;

use crate::client::engine_api::EngineApi;
use crate::command::container::{Endpoint, EndpointOptions};
use crate::units;

#[derive(Debug, Args)]
pub struct Connect {
    /// Alias of the container in the network
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    alias: Vec<String>,
    #[command(flatten)]
    options: EndpointOptions,
    /// Option for the driver of the network
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    driver_opt: Vec<(String, String)>,
    /// The network with the highest priority has the default route
    #[arg(long, default_value_t, value_name = "N", allow_negative_numbers = true)]
    gw_priority: i32,
    network: String,
    container: String,
}

impl Connect {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let endpoint = Endpoint {
            network: self.network,
            options: self.options,
            aliases: self.alias,
            mac_address: None,
            driver_options: units::map(&self.driver_opt),
            gw_priority: self.gw_priority,
        };
        let body = json!({ "Container": self.container, "EndpointConfig": endpoint.json() });
        api.post(&["networks", &endpoint.network, "connect"]).body(&body).call().await
    }
}

#[derive(Debug, Args)]
pub struct Disconnect {
    /// Disconnect even if the container or the network is gone
    #[arg(short, long)]
    force: bool,
    network: String,
    container: String,
}

impl Disconnect {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let body = json!({ "Container": self.container, "Force": self.force });
        api.post(&["networks", &self.network, "disconnect"]).body(&body).call().await
    }
}
