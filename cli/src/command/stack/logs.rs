//! `stack logs`: prints the output of the services that a stack has when the command starts.

use anyhow::Result;
use clap::Args;

use super::members;
use crate::client::Client;
use crate::command::service::logs::LogOptions;

#[derive(Debug, Args)]
pub struct Logs {
    #[command(flatten)]
    options: LogOptions,
    stack: String,
}

impl Logs {
    pub async fn run(self, client: &Client) -> Result<()> {
        self.options.check()?;
        let services = members::services(client, &self.stack).await?;
        self.options.print(client, services.into_iter().map(|service| service.id).collect(), None).await
    }
}
