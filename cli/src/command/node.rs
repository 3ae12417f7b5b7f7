//! The `node` commands.

mod demote;
mod drain;
mod inspect;
mod ls;
mod promote;
mod ps;
mod readmit;
mod rm;
mod spec;
mod update;

use anyhow::Result;
use clap::Subcommand;

use crate::client::Client;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// List nodes
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Show nodes in detail
    Inspect(inspect::Inspect),
    /// List the tasks on nodes
    Ps(ps::Ps),
    /// Show the CPU, memory and traffic of nodes, beside reservations and limits
    Stats(super::stats::Stats),
    /// Change availability, labels or role of a node
    Update(update::Update),
    /// Turn workers into managers
    Promote(promote::Promote),
    /// Turn managers into workers
    Demote(demote::Demote),
    /// Let nodes with expired certificates return
    Readmit(readmit::Readmit),
    /// Remove nodes that have left or are down
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Ls(command) => command.run(client).await,
            Self::Inspect(command) => command.run(client).await,
            Self::Stats(command) => command.of_nodes(client).await,
            Self::Ps(command) => command.run(client).await,
            Self::Update(command) => command.run(client).await,
            Self::Promote(command) => command.run(client).await,
            Self::Demote(command) => command.run(client).await,
            Self::Readmit(command) => command.run(client).await,
            Self::Rm(command) => command.run(client).await,
        }
    }
}
