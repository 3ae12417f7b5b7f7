//! `import`: moves what Docker runs into this swarm.

mod docker;
mod options;

use anyhow::Result;
use clap::Subcommand;

use crate::client::host::HostOptions;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Move stacks and services from a Docker swarm on the same machines, with their secrets and volumes
    Docker(docker::Docker),
}

impl Command {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        match self {
            Self::Docker(command) => Box::pin(command.run(host)).await,
        }
    }
}
