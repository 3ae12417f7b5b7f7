//! `stack history`: lists the revisions of a stack.

use std::time::SystemTime;

use anyhow::Result;
use clap::Args;
use proto::model::{Checkpoint, RevisionStatus, RolloutState, short_commit};
use serde_json::json;

use super::{members, selection};
use crate::client::Client;
use crate::client::consistency::ReadOptions;
use crate::output::format::{Column, ListFormat};
use crate::units;

const COLUMNS: [Column; 4] = [
    ("REVISION", "Revision"),
    ("CREATED", "CreatedSince"),
    ("STATUS", "Status"),
    ("DESCRIPTION", "Description"),
];
const AUTHOR: Column = ("AUTHOR", "Author");
const COMMIT: Column = ("COMMIT", "ShortCommit");
const CHECKPOINT: Column = ("CHECKPOINT", "Checkpoint");

#[derive(Debug, Args)]
pub struct History {
    /// Show who has made each revision
    #[arg(long)]
    authors: bool,
    #[command(flatten)]
    format: ListFormat,
    #[command(flatten)]
    read_options: ReadOptions,
    /// Name of the stack [default: the project in the current directory]
    stack: Option<String>,
}

impl History {
    pub async fn run(self, client: &Client) -> Result<()> {
        let name = selection::stack_or_project(self.stack)?;
        let stack = members::with_history(&client.for_reads(self.read_options), &name).await?;

        let row = |revision: &RevisionStatus| {
            let RevisionStatus { number, created_at, state, description, checkpoint, author, commit, .. } =
                revision;
            let status = match state {
                RolloutState::Deploying if *number == stack.revision() => "Deploying",
                RolloutState::Deploying | RolloutState::Removing => "Interrupted",
                RolloutState::Deployed => "Deployed",
                RolloutState::Failed => "Failed",
            };
            json!({
                "Revision": number.to_string(),
                "CreatedAt": units::timestamp(*created_at),
                "CreatedSince": units::ago(*created_at, SystemTime::now()),
                "Status": status,
                "Description": description,
                "Author": author,
                "Commit": commit.as_deref().unwrap_or_default(),
                "ShortCommit": commit.as_deref().map(short_commit).unwrap_or_default(),
                "Checkpoint": checkpoint.as_ref().map(describe).unwrap_or_default(),
            })
        };

        let has_checkpoints = stack.history.iter().any(|status| status.checkpoint.is_some());
        let mut columns = COLUMNS.to_vec();
        columns.extend(stack.history.iter().any(|status| status.commit.is_some()).then_some(COMMIT));
        columns.extend(self.authors.then_some(AUTHOR));
        columns.extend(has_checkpoints.then_some(CHECKPOINT));
        self.format.print(&columns, &Vec::from_iter(stack.history.iter().map(row)))
    }
}

fn describe(checkpoint: &Checkpoint) -> String {
    match checkpoint.expires_at.duration_since(SystemTime::now()) {
        Ok(left) => format!("expires in {}", units::age(left).to_lowercase()),
        Err(_) => "expired".into(),
    }
}
