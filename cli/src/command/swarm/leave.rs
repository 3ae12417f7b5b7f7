//! `swarm leave`: takes this node out of its swarm.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use proto::local::{LeaveRequest, ListDataRequest};
use proto::volume::InventoryItem;
use tokio::time::timeout;

use crate::client::{Answer as _, Client};
use crate::output::warning::{note, warn};

/// The most volumes that one line names.
const MAX_NAMED: usize = 20;
const LISTING_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub struct Leave {
    /// Leave even if this node is a manager, or has writes that a standby lacks
    #[arg(short, long)]
    force: bool,
}

impl Leave {
    pub async fn run(self, client: &Client) -> Result<()> {
        let inventory = inventory(client).await.unwrap_or_default();
        let (doomed, staying): (Vec<_>, Vec<_>) = inventory.iter().partition(|item| item.ends_with_task);

        if !doomed.is_empty() {
            warn(format_args!("leaving deletes these unnamed volumes with their tasks: {}", names(&doomed)));
        }
        client.node().leave(LeaveRequest { force: self.force }).await.answer()?;

        try_println!("Node left the swarm.")?;
        if !staying.is_empty() {
            note(format_args!("These volumes stay on this machine: {}.", names(&staying)));
        }
        Ok(())
    }
}

/// A daemon of an earlier release cannot list its data, and a stalled disk must not keep the node from leaving.
async fn inventory(client: &Client) -> Option<Vec<InventoryItem>> {
    let listed = timeout(LISTING_TIMEOUT, client.node().list_data(ListDataRequest {})).await;
    Some(listed.ok()?.ok()?.into_inner().inventory)
}

fn names(items: &[&InventoryItem]) -> String {
    let shown = Vec::from_iter(items.iter().take(MAX_NAMED).map(|item| item.name.as_str())).join(", ");
    match items.len().saturating_sub(MAX_NAMED) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
