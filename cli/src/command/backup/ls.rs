//! `backup ls`, and the lookups of backups for the other commands.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use proto::backup::ListRequest;
use proto::backup::verification::Verdict;
use proto::model::{Backup, BackupId, BackupOrigin, BackupPart, PartState};
use proto::units::rounded_bytes;
use serde_json::{Value, json};

use crate::client::{Answer as _, Client, resolve};
use crate::output::format::{Column, ListFormat};
use crate::output::warning::warn;
use crate::units;

pub(super) const GOES_ON: &str = "The managers continue; \"swarmctl backup ls\" shows the result.";

const POLL_PERIOD: Duration = Duration::from_millis(100);
/// The time in which a manager restarts, or another one takes over.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);

const COLUMNS: [Column; 8] = [
    ("ID", "ID"),
    ("OF", "Scope"),
    ("TARGET", "Target"),
    ("CREATED", "CreatedSince"),
    ("STATUS", "Status"),
    ("VOLUMES", "Volumes"),
    ("SIZE", "Size"),
    ("VERIFIED", "Verified"),
];
const PART_COLUMNS: [Column; 5] = [
    ("VOLUME", "Volume"),
    ("STATUS", "Status"),
    ("SIZE", "Size"),
    ("SNAPSHOT", "Snapshot"),
    ("REASON", "Reason"),
];

#[derive(Debug, Args)]
pub struct Ls {
    /// Only this swarm's backups with volumes of this stack
    #[arg(long, conflicts_with = "backup")]
    stack: Option<String>,
    #[command(flatten)]
    format: ListFormat,
    /// List the volumes in this backup
    backup: Option<String>,
}

impl Ls {
    pub async fn run(self, client: &Client) -> Result<()> {
        if let Some(id) = &self.backup {
            let backup = find(client, id).await?;
            backup.error.iter().chain(&backup.state_loss).for_each(warn);
            return self.format.print(&PART_COLUMNS, &Vec::from_iter(backup.parts.iter().map(part_row)));
        }

        let request = ListRequest { stack: self.stack.unwrap_or_default(), ..ListRequest::default() };
        self.format.print(&COLUMNS, &Vec::from_iter(list(client, request).await?.iter().map(row)))
    }
}

/// Lists the newest first.
pub(super) async fn list(client: &Client, request: ListRequest) -> Result<Vec<Backup>> {
    Ok(resolve::readable("backup", client.for_local_reads().backups().list(request).await.answer()?.backups))
}

pub(super) async fn find(client: &Client, prefix: &str) -> Result<Backup> {
    let mut found = with_prefix(client, prefix).await?;
    if found.len() > 1 {
        bail!("the ids of several backups begin with {prefix:?}");
    }
    found.pop().filter(|_| !prefix.is_empty()).with_context(|| format!("no such backup: {prefix}"))
}

/// Reads a backup again after a pause, and outlasts a manager's restart.
pub(super) async fn poll(client: &Client, id: &BackupId) -> Result<Option<Backup>> {
    let began = Instant::now();
    loop {
        tokio::time::sleep(POLL_PERIOD).await;
        let found = with_prefix(client, id.as_str()).await;
        if found.is_ok() || began.elapsed() > OUTAGE_TIMEOUT {
            return Ok(found?.pop());
        }
    }
}

async fn with_prefix(client: &Client, prefix: &str) -> Result<Vec<Backup>> {
    list(client, ListRequest { id_prefix: prefix.into(), ..ListRequest::default() }).await
}

fn row(backup: &Backup) -> Value {
    let origin = match &backup.origin {
        BackupOrigin::Manual => "manual",
        BackupOrigin::Schedule(id) => id.as_str(),
        BackupOrigin::Imported => "imported",
    };

    json!({
        "ID": backup.id.short(),
        "Scope": backup.scope.to_string(),
        "Target": backup.target,
        "Origin": origin,
        "CreatedAt": humantime::format_rfc3339_seconds(backup.started_at).to_string(),
        "CreatedSince": units::ago(backup.started_at, SystemTime::now()),
        "Status": backup.status().to_string(),
        "Volumes": format!("{}/{}", backup.saved().count(), backup.parts.len()),
        "Size": rounded_bytes(backup.size_bytes() as f32),
        "Verified": backup.verdict().map_or("", Verdict::name),
        "Error": Vec::from_iter(backup.losses().chain(backup.failures()).chain(backup.gaps())).join("; "),
    })
}

fn part_row(part: &BackupPart) -> Value {
    let (status, snapshot, reason) = match &part.state {
        PartState::Pending => ("pending", None, ""),
        PartState::Saved(snapshot) => ("saved", Some(snapshot), ""),
        PartState::Failed(reason) => ("failed", None, reason.as_str()),
        PartState::LeftOut(reason) => ("left out", None, reason.as_str()),
        PartState::Unsavable(reason) => ("cannot be saved", None, reason.as_str()),
        PartState::Lost(lost) => ("lost", Some(&lost.snapshot), lost.reason.as_str()),
    };

    json!({
        "Volume": part.volume.as_str(),
        "Status": status,
        "Size": snapshot.map(|snapshot| rounded_bytes(snapshot.size_bytes as f32)).unwrap_or_default(),
        "Snapshot": snapshot.and_then(|snapshot| snapshot.id.get(..8)).unwrap_or_default(),
        "Repository": restic::successor_repository(part.volume.as_str(), part.repository),
        "Reason": reason,
    })
}
