//! `network rotate-key`: replaces the key of an encrypted network.

use anyhow::{Result, bail};
use clap::Args;
use proto::model::Network;
use proto::network::RotateRequest;

use crate::client::{Answer as _, Client, resolve};

#[derive(Debug, Args)]
pub struct RotateKey {
    #[arg(value_name = "NETWORK")]
    network: String,
}

impl RotateKey {
    pub async fn run(self, client: &Client) -> Result<()> {
        let network: Network = resolve::find(client, &self.network).await?;
        let request = RotateRequest { network_id: network.id.to_string() };
        let answer = client.keys().rotate(request).await.answer()?;
        if !answer.complete {
            bail!("{}: the rotation is not finished yet; it continues in the background", self.network);
        }
        try_println!("{}", self.network)?;
        Ok(())
    }
}
