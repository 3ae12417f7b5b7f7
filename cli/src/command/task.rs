//! The `task` commands.

mod inspect;
mod ls;
pub(super) mod port_forward;
pub(super) mod reach;
mod stats;
mod stopped;
pub(crate) mod table;
mod target;

use anyhow::Result;
use clap::Subcommand;

use crate::client::Client;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// List all tasks
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Show tasks in detail
    Inspect(inspect::Inspect),
    /// Run a command in a task on any node
    Exec(reach::Exec),
    /// Attach this terminal to the main process of a task
    Attach(reach::Attach),
    /// List the processes of a task
    Top(reach::Top),
    /// Show the resources that tasks use
    Stats(stats::Stats),
    /// Copy files between a task and this machine
    Cp(reach::Cp),
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Ls(command) => command.run(client).await,
            Self::Inspect(command) => command.run(client).await,
            Self::Exec(command) => command.run(client).await,
            Self::Attach(command) => command.run(client).await,
            Self::Top(command) => command.run(client).await,
            Self::Stats(command) => command.run(client).await,
            Self::Cp(command) => command.run(client).await,
        }
    }
}
