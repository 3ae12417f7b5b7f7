//! `stack logs`: prints the output of the services that a stack has when the command starts.

use anyhow::Result;
use clap::Args;

use super::selection;
use crate::client::Client;
use crate::command::service::logs::LogOptions;

#[derive(Debug, Args)]
pub struct Logs {
    #[command(flatten)]
    options: LogOptions,
    /// The stack [default: the project in the current directory], and some of its services [default: all]
    #[arg(value_name = "STACK|SERVICE")]
    words: Vec<String>,
}

impl Logs {
    pub async fn run(self, client: &Client) -> Result<()> {
        self.options.check()?;
        let services = selection::services(client, &self.words).await?;
        self.options.print(client, services.into_iter().map(|service| service.id).collect(), None).await
    }
}
