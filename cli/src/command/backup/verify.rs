//! `backup verify`: has the managers run services on a backup, and shows the verdict.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use proto::recovery::VerifyRequest;

use super::scope::ScopeFlags;
use crate::client::{Answer as _, Client, resolve};
use crate::command::volume::progress;
use crate::units;

#[derive(Debug, Args)]
pub struct Verify {
    /// Restore the volumes on this node [default: the node of each volume]
    #[arg(long)]
    node: Option<String>,
    /// Time for a stack's services to become healthy [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    timeout: Option<Duration>,
    /// Print the id of the operation, and do not wait for it
    #[arg(short, long)]
    detach: bool,
    /// The backup to verify [default: the newest complete one]
    #[arg(conflicts_with = "scope")]
    backup: Option<String>,
    #[command(flatten, next_help_heading = "Choose the newest backup that was created with")]
    scope: ScopeFlags,
}

impl Verify {
    pub async fn run(self, client: &Client) -> Result<()> {
        let node_id = match &self.node {
            Some(node) => resolve::machine(client, node).await?.id.into(),
            None => String::new(),
        };
        let request = VerifyRequest {
            backup: self.backup.unwrap_or_default(),
            scope: Some((&self.scope.scope()).into()),
            node_id,
            timeout: self.timeout.map(TryInto::try_into).transpose()?,
        };

        let operation = client.verifications().start(request).await.answer()?.operation_id;
        if self.detach {
            return Ok(try_println!("{operation}")?);
        }
        progress::follow(client, &[operation]).await
    }
}
