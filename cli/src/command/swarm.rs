//! The `swarm` commands.

mod acme;
pub(super) mod addresses;
mod ca;
mod change_addr;
mod cluster;
mod external_ca;
mod init;
mod join;
mod join_token;
mod leave;
pub(super) mod network_defaults;
mod proxy;
mod release_key;
pub(super) mod settings;
mod snapshot;
mod unlock;
pub(super) mod unlock_key;
mod update;
mod upgrade;

use anyhow::Result;
use clap::{Subcommand, ValueEnum};
use proto::wire::node_spec;

use crate::client::Client;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Show the root certificate, or replace it
    Ca(ca::Ca),
    /// Change the addresses of this node, or tell it the new address of a manager
    ChangeAddr(change_addr::ChangeAddr),
    /// Create a swarm with this node as its first manager
    Init(init::Init),
    /// Join an existing swarm
    Join(join::Join),
    /// Show or rotate the tokens with which nodes join
    JoinToken(join_token::JoinToken),
    /// Leave the swarm
    Leave(leave::Leave),
    /// Manage the keys with which a release must be signed
    #[command(subcommand)]
    ReleaseKey(release_key::Command),
    /// Unlock a manager after a restart; the key is read from standard input
    Unlock(unlock::Unlock),
    /// Show or rotate the key that locked managers need after a restart
    UnlockKey(unlock_key::UnlockKey),
    /// Save the state of the swarm to a file, or restore a swarm from one
    #[command(subcommand)]
    Snapshot(snapshot::Command),
    /// Change settings of the swarm
    Update(update::Update),
    /// Upgrade all nodes to a new release, without restarting containers
    Upgrade(upgrade::Upgrade),
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Ca(command) => command.run(client).await,
            Self::ChangeAddr(command) => command.run(client).await,
            Self::Init(command) => command.run(client).await,
            Self::Join(command) => command.run(client).await,
            Self::JoinToken(command) => command.run(client).await,
            Self::Leave(command) => command.run(client).await,
            Self::ReleaseKey(command) => command.run(client).await,
            Self::Unlock(command) => command.run(client).await,
            Self::UnlockKey(command) => command.run(client).await,
            Self::Snapshot(command) => command.run(client).await,
            Self::Update(command) => command.run(client).await,
            Self::Upgrade(command) => command.run(client).await,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
pub enum Availability {
    #[default]
    Active,
    Pause,
    Drain,
}

impl From<Availability> for node_spec::Availability {
    fn from(availability: Availability) -> Self {
        match availability {
            Availability::Active => Self::Active,
            Availability::Pause => Self::Pause,
            Availability::Drain => Self::Drain,
        }
    }
}

/// The command with which another machine joins the swarm.
pub fn join_command(token: &str, manager: &str) -> String {
    format!("    swarmctl swarm join --token {token} {manager}")
}
