//! `stack services`: lists the services of a stack.

use anyhow::Result;
use clap::Args;

use super::members;
use crate::client::Client;
use crate::command::service::ls::Ls;

#[derive(Debug, Args)]
pub struct Services {
    #[command(flatten)]
    list: Ls,
    stack: String,
}

impl Services {
    pub async fn run(self, client: &Client) -> Result<()> {
        self.list.print(client, async |client| members::services(client, &self.stack).await).await
    }
}
