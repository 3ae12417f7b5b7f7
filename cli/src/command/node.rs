//! The `node` commands.

pub(super) mod add;
mod demote;
mod df;
mod drain;
mod former_entries;
mod inspect;
mod last_writes;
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
use crate::client::host::HostOptions;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Install or upgrade swarmd on machines over SSH, and join them to the swarm
    Add(Box<add::Add>),
    /// List nodes
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Show nodes in detail
    Inspect(inspect::Inspect),
    /// List the tasks on nodes
    Ps(ps::Ps),
    /// Show the CPU, memory and traffic of nodes, beside reservations and limits
    Stats(super::stats::Stats),
    /// Show the disk space of nodes
    Df(df::Df),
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
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        let client = Client::connect(host);
        match self {
            Self::Add(command) => command.run(host).await,
            Self::Ls(command) => command.run(&client.await?).await,
            Self::Inspect(command) => command.run(&client.await?).await,
            Self::Stats(command) => command.of_nodes(&client.await?).await,
            Self::Df(command) => command.run(&client.await?).await,
            Self::Ps(command) => command.run(&client.await?).await,
            Self::Update(command) => command.run(&client.await?).await,
            Self::Promote(command) => command.run(&client.await?).await,
            Self::Demote(command) => command.run(&client.await?).await,
            Self::Readmit(command) => command.run(&client.await?).await,
            Self::Rm(command) => command.run(&client.await?).await,
        }
    }
}
