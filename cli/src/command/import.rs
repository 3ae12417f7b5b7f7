//! `import`: moves what Docker runs into this swarm.

mod compose;
mod docker;
mod options;

use anyhow::Result;
use clap::Subcommand;

use crate::client::host::HostOptions;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Move a project from Docker Compose on this machine, with its volumes and folders
    Compose(compose::Compose),
    /// Move stacks and services from a Docker swarm on the same machines, with their secrets and volumes
    Docker(docker::Docker),
}

impl Command {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        match self {
            Self::Compose(command) => Box::pin(command.run(host)).await,
            Self::Docker(command) => Box::pin(command.run(host)).await,
        }
    }
}
