//! The `network` commands.

mod audit;
mod connect;
mod create;
mod flows;
mod inspect;
mod ls;
mod policy;
mod rm;
mod rotate_key;
mod scope;
mod trace;

use anyhow::Result;
use clap::Subcommand;

use super::prune::Prune;
use crate::client::Client;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Create a network
    Create(Box<create::Create>),
    /// List networks
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Show networks in detail
    Inspect(inspect::Inspect),
    /// Remove networks
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
    /// Remove the networks of the swarm and of this machine that nothing uses
    Prune(Prune),
    /// Connect a container of this machine to a network
    Connect(connect::Connect),
    /// Disconnect a container of this machine from a network
    Disconnect(connect::Disconnect),
    /// Replace the key of an encrypted network without packet loss
    RotateKey(rotate_key::RotateKey),
    /// Check this node's network configuration in the kernel, and repair it
    Audit(audit::Audit),
    /// Trace a packet from a task to its destination, and report the first step that fails
    Trace(trace::Trace),
    /// Show who talks to whom, and what rules have dropped
    Flows(flows::Flows),
    /// Suggest rules, or set the default for services without any
    #[command(subcommand)]
    Policy(policy::Command),
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Create(command) => command.run(client).await,
            Self::Ls(command) => command.run(client).await,
            Self::Inspect(command) => command.run(client).await,
            Self::Rm(command) => command.run(client).await,
            Self::Prune(command) => command.networks(client.engine()).await,
            Self::Connect(command) => command.run(client.engine()).await,
            Self::Disconnect(command) => command.run(client.engine()).await,
            Self::RotateKey(command) => command.run(client).await,
            Self::Audit(command) => command.run(client).await,
            Self::Trace(command) => command.run(client).await,
            Self::Flows(command) => command.run(client).await,
            Self::Policy(command) => command.run(client).await,
        }
    }
}
