//! The `backup` commands. The managers do the work, and run restic.

mod create;
mod ls;
mod recover;
mod restore;
mod rm;
mod schedule;
mod scope;
mod storage;
mod target;
mod verify;

use anyhow::Result;
use clap::Subcommand;

use crate::client::Client;
use crate::client::host::HostOptions;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Back up volumes, now or on a schedule
    Create(create::Create),
    /// List the backups, or the volumes in one
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Bring a lost swarm back from its backups, on empty machines
    Recover(Box<recover::Recover>),
    /// Bring volumes back from a backup
    Restore(restore::Restore),
    /// Delete backups from their target
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
    /// Manage the schedules of backups
    #[command(subcommand)]
    Schedule(schedule::Command),
    /// Manage the storage to which backups go
    #[command(subcommand)]
    Target(target::Command),
    /// Run the services on a backup in a closed network, and report their health
    Verify(verify::Verify),
}

impl Command {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        let client = &Client::connect(host).await?;
        match self {
            Self::Create(command) => command.run(client).await,
            Self::Ls(command) => command.run(client).await,
            Self::Recover(command) => Box::pin(command.run(host, client)).await,
            Self::Restore(command) => command.run(client).await,
            Self::Rm(command) => command.run(client).await,
            Self::Schedule(command) => command.run(client).await,
            Self::Target(command) => command.run(client).await,
            Self::Verify(command) => command.run(client).await,
        }
    }
}
