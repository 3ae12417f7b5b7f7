//! `volume standby ls` and `volume promote`.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use proto::operation::Started;
use proto::standby::{ListRequest, Listed, PromoteRequest};
use serde_json::{Value, json};

use super::progress;
use crate::client::{Answer as _, Client};
use crate::input::confirm;
use crate::output::format::{Column, ListFormat};
use crate::output::warning::warn;

const COLUMNS: [Column; 8] = [
    ("VOLUMES", "Volumes"),
    ("SOURCE", "Source"),
    ("STANDBY", "Node"),
    ("AGE", "Age"),
    ("EVERY", "Every"),
    ("FAILOVER", "Failover"),
    ("STATE", "State"),
    ("REASON", "Reason"),
];

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the standbys with their age
    #[command(visible_alias = "list")]
    Ls(Ls),
}

#[derive(Debug, Args)]
pub struct Ls {
    /// Only list the standbys of this stack's volumes
    #[arg(long, value_name = "STACK")]
    stack: Option<String>,
    #[command(flatten)]
    format: ListFormat,
}

#[derive(Debug, Args)]
pub struct Promote {
    /// Node of the standby (default: the one with the freshest standby)
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Do not ask for confirmation if writes are lost
    #[arg(short, long)]
    force: bool,
    /// Do not wait for the tasks to run
    #[arg(short, long)]
    detach: bool,
    /// Name of the volume
    volume: String,
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        let Self::Ls(Ls { stack, format }) = self;
        let request = ListRequest { stack: stack.unwrap_or_default(), ..ListRequest::default() };
        let answer = client.for_local_reads().standbys().list(request).await.answer()?;
        format.print(&COLUMNS, &Vec::from_iter(answer.standbys.iter().map(row)))
    }
}

impl Promote {
    pub async fn run(self, client: &Client) -> Result<()> {
        let node = self.node.unwrap_or_default();
        let request = PromoteRequest { volume: self.volume, node, accept_loss: self.force };
        let mut answer = client.standbys().promote(request.clone()).await.answer()?;
        [&answer.loss, &answer.advice].into_iter().filter(|text| !text.is_empty()).for_each(warn);

        if answer.operation_id.is_empty() {
            ensure!(confirm::ask("This starts the services on the standby.")?, "nothing was promoted");
            // The user has agreed to the age of this standby, and of no other.
            let request = PromoteRequest { node: answer.node_id, accept_loss: true, ..request };
            answer = client.standbys().promote(request).await.answer()?;
        }

        let started = Started { operation_ids: vec![answer.operation_id], notes: Vec::new() };
        progress::follow_unless(self.detach, client, started).await
    }
}

fn row(standby: &Listed) -> Value {
    let whole_seconds = |duration: Option<prost_types::Duration>| {
        let duration = duration.map(|it| Duration::from_secs(it.seconds.unsigned_abs()));
        duration.map(proto::units::duration).unwrap_or_default()
    };
    json!({
        "ID": standby.id,
        "Volumes": standby.volumes.join(","),
        "Source": standby.source,
        "Node": standby.node,
        "Age": whole_seconds(standby.age),
        "Every": whole_seconds(standby.interval),
        "Failover": standby.failover,
        "State": standby.state,
        "Reason": standby.reason,
        "SentBytes": standby.sent_bytes,
        "HistoryBytes": standby.history.map(|history| history.bytes),
        "HistoryLimit": standby.history.map(|history| history.limit_bytes),
    })
}
