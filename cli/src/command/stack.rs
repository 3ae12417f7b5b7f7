//! The `stack` commands. A service belongs to a stack by the label that Docker's client gives it.

mod config;
mod logs;
mod ls;
mod members;
mod ps;
mod services;

use anyhow::Result;
use clap::Subcommand;

use crate::client::Client;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Check a Compose project, and print it with its files merged and its variables replaced
    Config(config::Config),
    /// List stacks
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// List the services of a stack
    Services(services::Services),
    /// List the tasks of a stack
    Ps(ps::Ps),
    /// Show the output of a stack's services
    Logs(logs::Logs),
}

impl Command {
    pub async fn run(self, host: &str) -> Result<()> {
        match self {
            Self::Config(command) => command.run(),
            Self::Ls(command) => command.run(&Client::connect(host).await?).await,
            Self::Services(command) => command.run(&Client::connect(host).await?).await,
            Self::Ps(command) => command.run(&Client::connect(host).await?).await,
            Self::Logs(command) => command.run(&Client::connect(host).await?).await,
        }
    }
}
