//! `stack services`: lists the services of a stack.

use anyhow::Result;
use clap::Args;

use super::members::Members;
use super::selection;
use crate::client::Client;
use crate::command::service::ls::Ls;

#[derive(Debug, Args)]
pub struct Services {
    #[command(flatten)]
    list: Ls,
    /// Name of the stack [default: the project in the current directory]
    stack: Option<String>,
}

impl Services {
    pub async fn run(self, client: &Client) -> Result<()> {
        let stack = selection::stack_or_project(self.stack)?;
        self.list.print(client, async |client| Ok(Members::of(client, &stack).await?.services)).await
    }
}
