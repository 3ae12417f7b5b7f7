//! `swarm release-key`: the keys with which a release must be signed.

use anyhow::Result;
use clap::{Args, Subcommand};
use proto::upgrade::KeyRequest;
use release::Key;
use serde_json::json;

use crate::client::{Answer as _, Client};
use crate::output::format::{Column, ListFormat};
use crate::trust;

const COLUMNS: [Column; 2] = [("ID", "ID"), ("KEY", "Key")];

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Trust the releases that are signed with a key
    Add(Add),
    /// List the trusted keys
    #[command(visible_alias = "list")]
    Ls(ListFormat),
    /// Stop trusting a key
    #[command(visible_alias = "remove")]
    Rm(Rm),
}

#[derive(Debug, Args)]
pub struct Add {
    /// A public key of minisign, or its file
    #[arg(value_name = "KEY|FILE")]
    key: String,
}

#[derive(Debug, Args)]
pub struct Rm {
    /// A key's ID, the key, or its file
    #[arg(value_name = "ID|KEY|FILE")]
    key: String,
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Add(Add { key }) => {
                let key = trust::read_key(&key)?;
                client.upgrades().add_key(KeyRequest { key: key.to_string() }).await.answer()?;
                Ok(try_println!("{}", key.id())?)
            }
            Self::Ls(format) => {
                let row = |key: &Key| json!({ "ID": key.id().to_string(), "Key": key.to_string() });
                format.print(&COLUMNS, &Vec::from_iter(trust::keys_of(client).await?.iter().map(row)))
            }
            Self::Rm(Rm { key: argument }) => {
                let key = trust::read_key(&argument).map_or_else(|_| argument.clone(), |key| key.to_string());
                client.upgrades().remove_key(KeyRequest { key }).await.answer()?;
                Ok(try_println!("{argument}")?)
            }
        }
    }
}
