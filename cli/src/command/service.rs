//! The `service` commands.

mod create;
pub(crate) mod image;
mod inspect;
pub(super) mod logs;
pub(super) mod ls;
mod name_resolution;
mod options;
pub(super) mod ps;
mod rebalance;
mod restart;
mod rm;
mod rollback;
mod scale;
#[cfg(test)]
mod tests;
mod update;

use anyhow::Result;
use clap::Subcommand;

use crate::client::Client;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Create a service
    Create(Box<create::Create>),
    /// Change a service
    Update(Box<update::Update>),
    /// List services
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// List the tasks of services
    Ps(ps::Ps),
    /// Show the CPU, memory and traffic of services, beside reservations and limits
    Stats(super::stats::Stats),
    /// Show services in detail
    Inspect(inspect::Inspect),
    /// Restore the settings that a service had before its last update
    Rollback(rollback::Rollback),
    /// Change the number of replicas of services or jobs
    Scale(scale::Scale),
    /// Spread the tasks of services evenly over the nodes again
    Rebalance(rebalance::Rebalance),
    /// Remove services
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
    /// Show the output of a service or a task
    Logs(logs::Logs),
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Create(command) => command.run(client).await,
            Self::Update(command) => command.run(client).await,
            Self::Ls(command) => command.run(client).await,
            Self::Stats(command) => command.of_services(client).await,
            Self::Ps(command) => command.run(client).await,
            Self::Inspect(command) => command.run(client).await,
            Self::Rollback(command) => command.run(client).await,
            Self::Scale(command) => command.run(client).await,
            Self::Rebalance(command) => command.run(client).await,
            Self::Rm(command) => command.run(client).await,
            Self::Logs(command) => command.run(client).await,
        }
    }
}
