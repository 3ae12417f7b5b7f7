//! `volume operation`: lists, follows and cancels moves, backups and other long work on volumes.

use std::time::SystemTime;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use proto::operation::{CancelRequest, ListRequest};
use serde_json::{Value, json};

use super::progress::{self, Report};
use crate::client::{Answer as _, Client, resolve};
use crate::output::format::{Column, ListFormat};
use crate::units;

const COLUMNS: [Column; 5] = [
    ("ID", "ID"),
    ("OPERATION", "Title"),
    ("STATE", "State"),
    ("CREATED", "Created"),
    ("DETAILS", "Details"),
];

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List operations
    #[command(visible_alias = "list")]
    Ls(Ls),
    /// Show the progress of operations until they have ended
    Watch {
        /// IDs of the operations (default: all unfinished ones)
        #[arg(value_name = "OPERATION")]
        operations: Vec<String>,
    },
    /// Cancel operations; their tasks continue with the data that they had
    Cancel {
        /// IDs of the operations
        #[arg(required = true, value_name = "OPERATION")]
        operations: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub struct Ls {
    /// Include the operations that have ended
    #[arg(short, long)]
    all: bool,
    /// Only list the operations of this stack
    #[arg(long, value_name = "STACK")]
    stack: Option<String>,
    #[command(flatten)]
    format: ListFormat,
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Ls(Ls { all, stack, format }) => {
                let request = ListRequest { all, stack: stack.unwrap_or_default(), ..ListRequest::default() };
                format.print(&COLUMNS, &Vec::from_iter(list(client, request).await?.iter().map(row)))
            }
            Self::Watch { operations } => watch(client, &operations).await,
            Self::Cancel { operations } => cancel(client, &operations).await,
        }
    }
}

async fn watch(client: &Client, wanted: &[String]) -> Result<()> {
    let known = list(client, ListRequest { all: !wanted.is_empty(), ..ListRequest::default() }).await?;
    let ids = match wanted {
        [] => Vec::from_iter(known.iter().map(|report| report.operation.id.to_string())),
        _ => wanted.iter().map(|prefix| find(&known, prefix)).collect::<Result<_>>()?,
    };
    progress::follow(client, &ids).await
}

async fn cancel(client: &Client, wanted: &[String]) -> Result<()> {
    let known = list(client, ListRequest { all: true, ..ListRequest::default() }).await?;
    let cancel = async |prefix: &str| {
        let request = CancelRequest { id: find(&known, prefix)? };
        client.operations().cancel(request).await.answer().map(drop)
    };
    resolve::for_each(wanted, cancel).await
}

async fn list(client: &Client, request: ListRequest) -> Result<Vec<Report>> {
    let listed = client.for_local_reads().operations().list(request).await.answer()?;
    listed.operations.into_iter().map(Report::try_from).collect()
}

fn find(known: &[Report], prefix: &str) -> Result<String> {
    let ids = known.iter().map(|report| report.operation.id.as_str());
    match Vec::from_iter(ids.filter(|id| !prefix.is_empty() && id.starts_with(prefix)))[..] {
        [id] => Ok(id.to_owned()),
        [] => bail!("operation {prefix:?} was not found: see \"swarmctl volume operation ls --all\""),
        _ => bail!("several operations begin with {prefix:?}: use the whole ID"),
    }
}

fn row(report: &Report) -> Value {
    let operation = &report.operation;
    json!({
        "ID": operation.id.as_str(),
        "Kind": operation.kind.name(),
        "Title": report.title,
        "Stack": operation.stack.as_ref().map_or("", |stack| stack.as_str()),
        "Volumes": Vec::from_iter(operation.volumes.iter().map(|name| name.as_str())).join(","),
        "State": operation.state.to_string(),
        "Failures": operation.failures,
        "Created": units::ago(operation.meta.created_at, SystemTime::now()),
        "Details": report.phrase(),
    })
}
