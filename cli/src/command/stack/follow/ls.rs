//! `stack follow ls`: lists the sources, with their states.

use anyhow::Result;
use clap::Args;
use proto::model::{Source, short_commit};
use proto::source::{ListRequest, SourceStatus};
use serde_json::{Value, json};

use crate::client::consistency::ReadOptions;
use crate::client::{Answer as _, Client};
use crate::output::format::{Column, ListFormat};
use crate::units;

const COLUMNS: [Column; 5] = [
    ("STACK", "Stack"),
    ("REPOSITORY", "URL"),
    ("FOLLOWS", "Reference"),
    ("COMMIT", "ShortCommit"),
    ("STATE", "State"),
];
const REASON: Column = ("REASON", "Reason");

#[derive(Debug, Args)]
pub struct Ls {
    #[command(flatten)]
    format: ListFormat,
    #[command(flatten)]
    read_options: ReadOptions,
}

impl Ls {
    pub async fn run(self, client: &Client) -> Result<()> {
        let listed =
            client.for_reads(self.read_options).sources().list(ListRequest::default()).await.answer()?;
        let rows = listed.sources.into_iter().map(row).collect::<Result<Vec<_>>>()?;

        let mut columns = COLUMNS.to_vec();
        columns.extend(rows.iter().any(|row| row["Reason"] != "").then_some(REASON));
        self.format.print(&columns, &rows)
    }
}

fn row(status: SourceStatus) -> Result<Value> {
    let source = Source::try_from(status.source.unwrap_or_default())?;
    let spec = &source.spec;
    let sync = source.last_sync.as_ref();

    Ok(json!({
        "Stack": source.stack(),
        "Commit": status.deployed_commit,
        "ShortCommit": short_commit(&status.deployed_commit),
        "State": status.state,
        "Reason": status.reason,
        "LastCommit": source.last_commit().unwrap_or_default(),
        "LastSync": sync.map(|sync| units::timestamp(sync.since)).unwrap_or_default(),
        "Output": sync.map_or("", |sync| &sync.output),
        "URL": spec.url,
        "Reference": spec.reference.to_string(),
        "Path": spec.path,
        "ComposeFiles": spec.files.join(","),
        "EnvFiles": spec.env_files.join(","),
        "Profiles": spec.profiles.join(","),
        "Every": proto::units::duration(spec.interval),
        "Timeout": proto::units::duration(spec.timeout),
        "Secrets": Vec::from_iter(spec.secrets.names()).join(","),
        "CommitStatus": spec.forge.name(),
        "BuildOn": spec.build_node.as_deref().unwrap_or_default(),
    }))
}
