//! `volume prune`: removes the volumes that no container and no service needs.

use anyhow::Result;
use clap::Args;

use super::placements;
use crate::client::{Client, resolve};
use crate::command::prune::Prune;
use crate::node_choice::{Answers, NodeChoice};
use crate::output::warning::note;

#[derive(Debug, Args)]
pub struct PruneVolumes {
    /// Also remove named volumes
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    prune: Prune,
    #[command(flatten)]
    nodes: NodeChoice,
}

impl PruneVolumes {
    pub async fn run(mut self, client: &Client) -> Result<()> {
        let which = if self.all { "all volumes" } else { "all anonymous volumes" };
        let place =
            if self.nodes.is_local() { String::new() } else { format!(" on {}", self.nodes.describe()) };
        self.prune.conditions(&["all", "label", "label!"])?;
        self.prune.confirm("volumes", &format!("{which} that no container and no service needs{place}"))?;
        if self.all {
            self.prune.add_filter("all", "true");
        }
        if self.nodes.is_local() {
            let pruned = self.prune.request(client.engine(), "Volumes").await?;
            pruned.print("Volumes")?;
            self.explain(pruned.removed.is_empty());
            return Ok(());
        }
        let placements = placements::list(client).await?;
        let Answers { received, mut failures } = self.prune.on_nodes(client, &self.nodes, "Volumes").await?;
        self.explain(received.iter().all(|(_, pruned)| pruned.removed.is_empty()));
        for (node, pruned) in &received {
            for name in pruned.removed.iter().filter(|name| placements.contains_key(name.as_str())) {
                failures.extend(
                    placements::forget(client, &node.id, name).await.err().map(|error| format!("{error:#}")),
                );
            }
        }
        resolve::fail_with(&failures)
    }

    fn explain(&self, has_removed_nothing: bool) {
        if has_removed_nothing && !self.all {
            note("no anonymous volume is unused; --all also removes the unused volumes that have a name");
        }
    }
}
