//! `service inspect`: prints services as JSON.

use anyhow::Result;
use clap::Args;
use proto::model::Service;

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
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

impl Inspect {
    pub async fn run(self, client: &Client) -> Result<()> {
        let client = &client.for_reads(self.read_options);
        let services: Vec<Service> = resolve::find_all(client, &self.services).await?;
        self.format.print(&services.iter().map(docker_json::service::inspect).collect::<Vec<_>>())
    }
}
