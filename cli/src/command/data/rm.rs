//! `secret rm` and `config rm`.

use anyhow::Result;
use clap::Args;
use proto::model::DataKind;

use super::control;
use crate::client::{Client, resolve};

#[derive(Debug, Args)]
pub struct Rm {
    #[arg(required = true, value_name = "NAME|ID")]
    names: Vec<String>,
}

impl Rm {
    pub async fn run(self, client: &Client, kind: DataKind) -> Result<()> {
        let remove =
            async |name: &str| control::remove(client, &control::find(client, kind, name).await?).await;
        resolve::for_each(&self.names, remove).await
    }
}
