//! The `secret` and `config` commands. They differ only in the kind of their objects.

mod control;
mod create;
mod input;
mod inspect;
mod ls;
mod prune;
mod rm;
mod update;

use anyhow::Result;
use clap::Subcommand;
use proto::model::DataKind;

use super::prune::Prune;
use crate::client::Client;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Create a secret or config from a file or standard input
    Create(create::Create),
    /// Create a new version under the same name, or change labels
    Update(update::Update),
    /// List the current versions
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Show secrets or configs in detail; a secret's data is never shown
    Inspect(inspect::Inspect),
    /// Remove secrets or configs that no service uses
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
    /// Remove the secrets or configs that no service uses
    Prune(Prune),
}

impl Command {
    pub async fn run(self, client: &Client, kind: DataKind) -> Result<()> {
        match self {
            Self::Create(command) => command.run(client, kind).await,
            Self::Update(command) => Box::pin(command.run(client, kind)).await,
            Self::Ls(command) => command.run(client, kind).await,
            Self::Inspect(command) => command.run(client, kind).await,
            Self::Rm(command) => command.run(client, kind).await,
            Self::Prune(options) => prune::run(&options, client, kind).await,
        }
    }
}
