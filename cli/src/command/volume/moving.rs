//! `volume move`: moves a volume to another node, with its services.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use proto::operation::{self, MoveRequest};

use super::progress;
use crate::client::{Answer as _, Client, resolve};
use crate::units;

#[derive(Debug, Args)]
pub struct Move {
    #[command(flatten)]
    options: MoveOptions,
    /// Name of the volume, as "volume ls --all-nodes" shows it
    volume: String,
    /// Node to move it to
    node: String,
}

// The options of `volume move` and `node update --move-volumes`.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub struct MoveOptions {
    /// Most bytes per second while the tasks run, such as 50m; 0 for no limit
    #[arg(long, value_name = "SIZE", value_parser = bytes_per_second)]
    rate_limit: Option<u64>,
    /// Time for which the old node keeps its data (default: the volume's setting, or 24h)
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    keep: Option<Duration>,
    /// Do not wait for the data to move
    #[arg(short, long)]
    pub detach: bool,
}

impl Move {
    pub async fn run(self, client: &Client) -> Result<()> {
        let node = resolve::machine(client, &self.node).await?;
        let options = Some(self.options.to_message()?);
        let request = MoveRequest { volume: self.volume, node_id: node.id.to_string(), options };

        let started = client.operations().move_volume(request).await.answer()?;
        progress::follow_unless(self.options.detach, client, started).await
    }
}

impl MoveOptions {
    pub fn to_message(&self) -> Result<operation::MoveOptions> {
        let keep = self.keep.map(prost_types::Duration::try_from).transpose()?;
        Ok(operation::MoveOptions { keep, bytes_per_second: self.rate_limit })
    }
}

fn bytes_per_second(text: &str) -> Result<u64, String> {
    units::bytes(text.strip_suffix("/s").unwrap_or(text))
}
