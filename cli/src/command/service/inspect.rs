//! `service inspect`: prints services as JSON, or as a page for people.

mod container;
mod page;
mod value;

use anyhow::Result;
use clap::Args;
use proto::model::{Network, Service};

use crate::client::Client;
use crate::client::consistency::ReadOptions;
use crate::client::resolve::{self, Named as _};
use crate::output::format::PrettyFormat;

#[derive(Debug, Args)]
pub struct Inspect {
    #[command(flatten)]
    format: PrettyFormat,
    #[command(flatten)]
    read_options: ReadOptions,
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

impl Inspect {
    pub async fn run(self, client: &Client) -> Result<()> {
        let client = &client.for_reads(self.read_options);
        let services: Vec<Service> = resolve::find_all(client, &self.services).await?;
        let networks =
            if self.format.is_pretty() { Network::list(client, vec![], vec![]).await? } else { Vec::new() };
        self.format.print(&services, docker_json::service::inspect, |service| page::page(service, &networks))
    }
}
