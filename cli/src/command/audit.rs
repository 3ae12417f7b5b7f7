//! `audit`: lists who has changed what.

use std::time::SystemTime;

use anyhow::Result;
use clap::Args;
use proto::account::{AuditEntry, ListAuditRequest};
use serde_json::{Value, json};
use swarm_client::time;

use crate::client::{Answer as _, Client};
use crate::output::format::ListFormat;

#[derive(Debug, Args)]
pub struct Audit {
    /// Show entries since this time: a time in RFC 3339, seconds since 1970, or a duration such as 10m
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    since: Option<SystemTime>,
    /// Show only the last N entries
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    tail: Option<u32>,
    /// Output format: table, json (one object per line) or a template such as "{{.Who}}"
    #[arg(long, default_value = "table")]
    format: String,
    /// Show only entries that contain this text, such as a name, an address or "refused"
    search: Option<String>,
}

impl Audit {
    pub async fn run(self, client: &Client) -> Result<()> {
        let request = ListAuditRequest {
            search: self.search.unwrap_or_default(),
            since: self.since.map(Into::into),
            offset: 0,
            limit: self.tail.unwrap_or_default(),
        };
        let entries = client.for_local_reads().accounts().list_audit(request).await.answer()?.entries;
        let columns = [
            ("TIME", "Time"),
            ("WHO", "Who"),
            ("FROM", "From"),
            ("ACTION", "Action"),
            ("TARGET", "Target"),
            ("RESULT", "Result"),
            ("DETAIL", "Detail"),
        ];
        ListFormat::new(&self.format).print(&columns, &Vec::from_iter(entries.iter().rev().map(row)))
    }
}

fn row(entry: &AuditEntry) -> Value {
    json!({
        "Time": prost_types::Timestamp { nanos: 0, ..entry.time.unwrap_or_default() }.to_string(),
        "Who": entry.who,
        "From": entry.from,
        "Action": entry.action,
        "Target": entry.target,
        "Result": entry.outcome().name(),
        "Detail": entry.detail,
    })
}
