//! The `volume` commands, for the volumes on this machine. A manager can also ask other nodes.

pub(crate) mod consume;
mod create;
mod history;
mod inspect;
pub(super) mod known;
mod ls;
pub(super) mod moving;
mod operation;
mod placements;
pub(crate) mod progress;
mod prune;
mod revert;
mod rm;
mod side_copy;
mod standby;
mod update;

use anyhow::{Error, Result, anyhow};
use clap::Subcommand;

use crate::client::Client;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Create a volume
    Create(create::Create),
    /// List volumes
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Show volumes in detail
    Inspect(inspect::Inspect),
    /// Remove volumes that no container uses
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
    /// Remove the anonymous volumes that no container uses
    Prune(prune::PruneVolumes),
    /// Let the task of a replica start on any node, with an empty volume; the volume itself stays
    Release(placements::Release),
    /// Let tasks use the copy of a volume that a node has
    Place(known::Place),
    /// Change the standbys of a volume, and the way in which it is copied
    Update(Box<update::Update>),
    /// Move a volume to another node, with its services
    Move(moving::Move),
    /// Start a volume's services on its standby
    Promote(standby::Promote),
    /// Show the copies that other nodes keep ready
    #[command(subcommand)]
    Standby(standby::Command),
    /// List the moments to which a volume can return
    History(history::History),
    /// Return to an earlier time, or to a copy such as the data before a move or a restore
    Revert(revert::Revert),
    /// Manage the copies that nodes keep beside the live data
    #[command(subcommand)]
    Copy(side_copy::Command),
    /// Manage moves, backups and other long operations on volumes
    #[command(subcommand)]
    Operation(operation::Command),
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Create(command) => command.run(client.engine()).await,
            Self::Ls(command) => command.run(client).await,
            Self::Inspect(command) => command.run(client).await,
            Self::Rm(command) => command.run(client).await,
            Self::Prune(command) => command.run(client).await,
            Self::Release(command) => command.run(client).await,
            Self::Place(command) => command.run(client).await,
            Self::Update(command) => command.run(client).await,
            Self::Promote(command) => command.run(client).await,
            Self::Standby(command) => command.run(client).await,
            Self::Move(command) => command.run(client).await,
            Self::History(command) => command.run(client).await,
            Self::Revert(command) => command.run(client).await,
            Self::Copy(command) => command.run(client).await,
            Self::Operation(command) => command.run(client).await,
        }
    }
}

/// On a manager, adds to the error for a missing volume that another node may have it.
async fn with_hint(client: &Client, error: Error) -> Error {
    if !client.is_manager().await {
        return error;
    }
    anyhow!("{error:#}; for the volumes of other nodes, use --node <name> or --all-nodes")
}
