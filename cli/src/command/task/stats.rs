//! `task stats`: shows the resources that tasks use, on all nodes.

use std::collections::HashMap;

use anyhow::Result;
use clap::Args;
use proto::model::Task;
use proto::wire::list_tasks_request::Filters;

use super::table::short_name;
use super::target;
use crate::client::{Client, resolve};
use crate::command::container::{StatsOptions, Subject};
use crate::node_choice;
use crate::output::format::Column;

const COLUMNS: [Column; 3] = [("ID", "ID"), ("NAME", "Name"), ("NODE", "Node")];

#[derive(Debug, Args)]
pub struct Stats {
    #[command(flatten)]
    options: StatsOptions,
    /// Tasks, SERVICE.SLOT, or services for all of their tasks [default: all tasks that run]
    #[arg(value_name = "TASK|SERVICE")]
    targets: Vec<String>,
}

impl Stats {
    pub async fn run(self, client: &Client) -> Result<()> {
        self.options.show(&COLUMNS, async || Box::pin(self.subjects(client)).await).await
    }

    async fn subjects(&self, client: &Client) -> Result<Vec<Subject>> {
        let mut tasks = if self.targets.is_empty() {
            target::running(client, Filters::default()).await?
        } else {
            Vec::new()
        };
        for wanted in &self.targets {
            tasks.extend(target::all(client, wanted).await?);
        }
        tasks.sort_by_cached_key(|task| (task.service_annotations.name.clone(), task.slot, task.id.clone()));
        tasks.dedup_by(|a, b| a.id == b.id);
        let nodes = resolve::nodes(client).await?;
        let nodes: HashMap<_, _> = nodes.iter().map(|node| (&node.id, node)).collect();
        let subject = |task: &Task| {
            let node = nodes.get(task.node.as_ref()?)?;
            Some(Subject {
                api: node_choice::reach(client, node).map_err(|error| error.to_string()),
                id: task.id.to_string(),
                name: short_name(&task.service_annotations.name, task),
                node: Some(node.name().to_owned()),
            })
        };
        Ok(tasks.iter().filter_map(subject).collect())
    }
}
