//! `node df`: the space on the disk with each node's data root, and what takes it.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use docker_json::answer::system::DiskUsage;
use proto::stats::{NodeSummary, Query};
use proto::units::rounded_bytes;
use serde_json::{Value, json};

use crate::client::{Answer as _, Client, resolve};
use crate::node_choice;
use crate::output::format::{Column, ListFormat};
use crate::output::warning::note;

/// A node reads all files of its volumes.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(5 * 60);
const SPACE: &[Column] = &[("NAME", "Name"), ("SIZE", "Size"), ("USED", "Used"), ("FREE", "Free")];
const USAGE: &[Column] = &[("IMAGES", "Images"), ("VOLUMES", "Volumes"), ("TASK FILES", "TaskFiles")];

#[derive(Debug, Args)]
pub struct Df {
    /// Also let the nodes measure their images, their volumes, and the files that tasks have written
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    format: ListFormat,
    /// Show only these nodes
    #[arg(value_name = "NODE")]
    names: Vec<String>,
}

impl Df {
    pub async fn run(self, client: &Client) -> Result<()> {
        let mut query = Query::default();
        for name in &self.names {
            query.ids.push(resolve::machine(client, name).await?.id.into());
        }
        let summaries = client.summaries().list_nodes(query).await.answer()?.nodes;

        if !self.verbose {
            let rows = Vec::from_iter(summaries.iter().map(|summary| row(summary, None)));
            return self.format.print_with_id("ID", SPACE, &rows);
        }

        note("Measuring; large volumes take a while.");
        let mut nodes = resolve::without_predecessors(resolve::nodes(client).await?);
        nodes.retain(|node| summaries.iter().any(|summary| summary.id == node.id.as_str()));
        let answers: node_choice::Answers<DiskUsage> =
            node_choice::ask(client, nodes, MEASURE_TIMEOUT, async |api| {
                api.get(&["system", "df"]).json().await
            })
            .await;

        let rows = summaries.iter().map(|summary| {
            let answer = answers.received.iter().find(|(node, _)| node.id.as_str() == summary.id);
            row(summary, answer.map(|(_, usage)| usage))
        });
        self.format.print_with_id("ID", &[SPACE, USAGE].concat(), &Vec::from_iter(rows))?;
        resolve::fail_with(&answers.failures)
    }
}

fn row(node: &NodeSummary, usage: Option<&DiskUsage>) -> Value {
    let size = |bytes: Option<u64>| bytes.map_or_else(|| "-".into(), |bytes| rounded_bytes(bytes as f32));

    json!({
        "ID": node.id,
        "Name": node.name,
        "Size": size(node.disk.map(|disk| disk.total_bytes)),
        "Used": size(node.disk.map(|disk| disk.total_bytes.saturating_sub(disk.free_bytes))),
        "Free": size(node.disk.map(|disk| disk.free_bytes)),
        "SizeBytes": node.disk.map(|disk| disk.total_bytes),
        "FreeBytes": node.disk.map(|disk| disk.free_bytes),
        "Images": size(usage.map(|usage| usage.layers_size)),
        "Volumes": size(usage.map(DiskUsage::volume_bytes)),
        "TaskFiles": size(usage.map(DiskUsage::written_bytes)),
    })
}
