//! `service rm`: removes services.

use anyhow::Result;
use clap::Args;
use proto::model::Service;
use proto::wire::RemoveServiceRequest;

use crate::client::{Client, idempotent, resolve};
use crate::output::warning::warn;

#[derive(Debug, Args)]
pub struct Rm {
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

impl Rm {
    pub async fn run(self, client: &Client) -> Result<()> {
        let remove = async |name: &str| {
            let service: Service = resolve::find(client, name).await?;
            let request = RemoveServiceRequest { service_id: service.id.to_string() };
            let removal = idempotent::remove_with_answer(request, async |request| {
                client.control().remove_service(request).await
            });
            removal.await?.unwrap_or_default().warnings.iter().for_each(warn);
            anyhow::Ok(())
        };
        resolve::remove_each(&self.services, 1, remove).await
    }
}
