//! The `backup` commands. The managers do the work, and run restic.

mod create;
mod ls;
mod restore;
mod rm;
mod schedule;
mod scope;
mod storage;
mod target;

use anyhow::Result;
use clap::Subcommand;

use crate::client::Client;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Back up volumes, now or on a schedule
    Create(create::Create),
    /// List the backups, or the volumes in one
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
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
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Create(command) => command.run(client).await,
            Self::Ls(command) => command.run(client).await,
            Self::Restore(command) => command.run(client).await,
            Self::Rm(command) => command.run(client).await,
            Self::Schedule(command) => command.run(client).await,
            Self::Target(command) => command.run(client).await,
        }
    }
}
