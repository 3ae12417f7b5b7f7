//! `task inspect`: prints tasks as JSON.

use anyhow::Result;
use clap::Args;
use proto::model::Task;

use crate::client::consistency::ReadOptions;
use crate::client::{Client, resolve};
use crate::output::format::InspectFormat;

#[derive(Debug, Args)]
pub struct Inspect {
    #[command(flatten)]
    format: InspectFormat,
    #[command(flatten)]
    read_options: ReadOptions,
    #[arg(required = true, value_name = "TASK")]
    tasks: Vec<String>,
}

impl Inspect {
    pub async fn run(self, client: &Client) -> Result<()> {
        let client = &client.for_reads(self.read_options);
        let tasks: Vec<Task> = resolve::find_all(client, &self.tasks).await?;
        self.format.print(&tasks.iter().map(docker_json::task::inspect).collect::<Vec<_>>())
    }
}
