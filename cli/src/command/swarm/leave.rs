//! `swarm leave`: takes this node out of its swarm.

use anyhow::Result;
use clap::Args;
use proto::local::LeaveRequest;

use crate::client::{Answer as _, Client};

#[derive(Debug, Args)]
pub struct Leave {
    /// Leave even if this node is a manager, or has writes that a standby lacks
    #[arg(short, long)]
    force: bool,
}

impl Leave {
    pub async fn run(self, client: &Client) -> Result<()> {
        client.node().leave(LeaveRequest { force: self.force }).await.answer()?;
        try_println!("Node left the swarm.")?;
        Ok(())
    }
}
