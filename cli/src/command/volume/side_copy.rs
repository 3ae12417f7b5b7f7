//! `volume copy`: the copies of volumes that no task mounts.

use std::time::SystemTime;

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use proto::model::{CopyPurpose, SideCopy, Volume};
use proto::operation::RemoveCopyRequest;
use proto::volume::ListRequest;
use serde_json::{Value, json};

use super::known::{self, Known, KnownVolumes};
use crate::client::{Answer as _, Client, resolve};
use crate::output::format::{Column, ListFormat};
use crate::units;

const COLUMNS: [Column; 6] = [
    ("VOLUME", "Volume"),
    ("ID", "ID"),
    ("NODE", "Node"),
    ("PURPOSE", "Purpose"),
    ("TAKEN", "Taken"),
    ("EXPIRES", "Expires"),
];

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the copies that nodes keep beside the live data
    #[command(visible_alias = "list")]
    Ls(Ls),
    /// Delete copies, for all volumes that were copied together
    #[command(visible_alias = "remove")]
    Rm(Rm),
}

#[derive(Debug, Args)]
pub struct Ls {
    /// Only list the copies of this stack's volumes
    #[arg(long, value_name = "STACK")]
    stack: Option<String>,
    #[command(flatten)]
    format: ListFormat,
    /// Only list the copies of this volume
    volume: Option<String>,
}

#[derive(Debug, Args)]
pub struct Rm {
    /// Name of the volume
    volume: String,
    /// IDs of the copies
    #[arg(required = true, value_name = "COPY")]
    copies: Vec<String>,
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Ls(command) => command.run(client).await,
            Self::Rm(command) => command.run(client).await,
        }
    }
}

impl Ls {
    async fn run(self, client: &Client) -> Result<()> {
        let request = ListRequest { stack: self.stack.unwrap_or_default(), ..ListRequest::default() };
        let known = known::list(client, request).await?;
        let volumes = match &self.volume {
            Some(name) => vec![find_volume(&known, name)?],
            None => known.values().map(|known| &known.volume).collect(),
        };

        let volumes = volumes.into_iter().map(|volume| &known[&volume.id]);
        let rows =
            volumes.flat_map(|known| known.volume.side_copies.iter().map(move |copy| row(known, copy)));
        self.format.print_with_id("ID", &COLUMNS, &Vec::from_iter(rows))
    }
}

impl Rm {
    async fn run(self, client: &Client) -> Result<()> {
        let known = known::list(client, ListRequest::default()).await?;
        let volume = find_volume(&known, &self.volume)?;
        let remove = async |prefix: &str| {
            let copy_id = find_copy(volume, Some(prefix))?.id.to_string();
            let request = RemoveCopyRequest { volume: self.volume.clone(), copy_id };
            client.operations().remove_copy(request).await.answer().map(drop)
        };
        resolve::for_each(&self.copies, remove).await
    }
}

pub(super) fn find_volume<'a>(known: &'a KnownVolumes, name: &str) -> Result<&'a Volume> {
    known
        .get(name)
        .map(|known| &known.volume)
        .with_context(|| format!("the managers know no volume {name:?}"))
}

/// Without a prefix, finds the only copy that is kept for the user. A history counts only if there is no other.
pub(super) fn find_copy<'a>(volume: &'a Volume, prefix: Option<&str>) -> Result<&'a SideCopy> {
    let is_plain = |copy: &SideCopy| copy.purpose.is_kept() && copy.purpose != CopyPurpose::History;
    let has_plain = volume.side_copies.iter().any(is_plain);
    let is_meant = |copy: &&SideCopy| match prefix {
        Some(prefix) => !prefix.is_empty() && copy.id.as_str().starts_with(prefix),
        None if has_plain => is_plain(copy),
        None => copy.purpose.is_kept(),
    };

    let name = &volume.id;
    match Vec::from_iter(volume.side_copies.iter().filter(is_meant))[..] {
        [copy] => Ok(copy),
        [] => bail!("volume {name} has no such copy: see \"swarmctl volume history {name}\""),
        _ => bail!("volume {name} has several copies: choose an ID from \"swarmctl volume copy ls {name}\""),
    }
}

fn row(known: &Known, copy: &SideCopy) -> Value {
    let now = SystemTime::now();
    let is_lost = known.lost_copies.iter().any(|id| id == copy.id.as_str());
    let (mark, undated) = if is_lost { (" (lost machine)", "At its loss") } else { ("", "") };
    let expiry = |at: SystemTime| match at.duration_since(now) {
        Ok(left) => format!("in {}", units::age(left).to_lowercase()),
        Err(_) => "expired".to_owned(),
    };
    json!({
        "Volume": known.volume.id.as_str(),
        "ID": copy.id.as_str(),
        "Node": format!("{}{mark}", copy.place.hostname),
        "Purpose": copy.purpose.to_string(),
        "Taken": copy.taken_at.map_or_else(|| undated.into(), |at| units::ago(at, now)),
        "Expires": copy.expiry.time().map(expiry).unwrap_or_default(),
    })
}
