//! `stack history`: lists the revisions of a stack.

use std::time::SystemTime;

use anyhow::Result;
use clap::Args;
use proto::model::{RevisionStatus, RolloutState};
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

#[derive(Debug, Args)]
pub struct History {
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

        let row = |RevisionStatus { number, created_at, state, description, .. }: &RevisionStatus| {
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
            })
        };
        self.format.print(&COLUMNS, &Vec::from_iter(stack.history.iter().map(row)))
    }
}
