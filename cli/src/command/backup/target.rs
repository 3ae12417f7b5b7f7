//! The `backup target` commands.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use proto::backup::{
    AddTargetRequest, CheckTargetResponse, ListRequest, NameRequest, RecoveryKey, UpdateTargetRequest,
};
use proto::model::BackupTarget;
use serde_json::{Value, json};

use super::storage::{StorageFlags, read_recovery_key};
use crate::client::{Answer as _, Client, resolve};
use crate::input::confirm;
use crate::output::format::{Column, ListFormat};
use crate::output::warning::{note, warn};

const COLUMNS: [Column; 5] =
    [("NAME", "Name"), ("URL", "URL"), ("SECRET", "Secret"), ("MODE", "Mode"), ("ERROR", "Error")];

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Test and add an S3 bucket, an SFTP server or a shared folder, and print its recovery key
    Add(Add),
    /// Check that the storage still has every backup; the managers also do so regularly
    Check(Name),
    /// Print the recovery key of a target
    Key(Name),
    /// List the targets
    #[command(visible_alias = "list")]
    Ls(ListFormat),
    /// Start afresh after the storage has lost backups; all that it still has stays
    Reset(Reset),
    /// Forget targets and their recovery keys; the backups stay in the storage
    #[command(visible_alias = "remove")]
    Rm(Rm),
    /// Change the settings of a target, and test it
    Update(Update),
}

#[derive(Debug, Args)]
pub struct Add {
    /// The secret with the S3 keys or the private SSH key
    #[arg(long)]
    secret: Option<String>,
    #[command(flatten)]
    storage: StorageFlags,
    /// Take over existing backups, with the recovery key in this file, or - for standard input
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Only restore from the target
    #[arg(long, requires = "key_file")]
    read_only: bool,
    /// The name of the target
    name: String,
    /// `s3:https://HOST/BUCKET`, `sftp:USER@HOST:/PATH`, or a folder that all nodes share
    url: String,
}

#[derive(Debug, Args)]
pub struct Name {
    /// The name of a target
    name: String,
}

#[derive(Debug, Args)]
pub struct Reset {
    /// Do not ask for confirmation
    #[arg(short, long, alias = "yes")]
    force: bool,
    /// The name of a target
    name: String,
}

#[derive(Debug, Args)]
pub struct Rm {
    /// Do not ask for confirmation
    #[arg(short, long, alias = "yes")]
    force: bool,
    /// The name of a target
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

#[derive(Debug, Args)]
pub struct Update {
    /// The new address of the same backups; it needs the secret and the other settings again
    #[arg(long)]
    url: Option<String>,
    /// The secret with the S3 keys or the private SSH key
    #[arg(long)]
    secret: Option<String>,
    #[command(flatten)]
    storage: StorageFlags,
    /// Only restore from the target, and pause its schedules
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    read_only: Option<bool>,
    /// The name of a target
    name: String,
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Add(command) => command.run(client).await,
            Self::Check(Name { name }) => {
                let checked = check(client, &name).await?;
                try_println!("Backups in {name} that have lost nothing: {}.", checked.present_backups)?;
                resolve::fail_with(&checked.losses)
            }
            Self::Key(Name { name }) => {
                // The key is needed most when the managers have lost their quorum.
                let key = client
                    .for_local_reads()
                    .backups()
                    .get_recovery_key(NameRequest { name })
                    .await
                    .answer()?
                    .key;
                try_println!("{key}")?;
                Ok(())
            }
            Self::Ls(format) => format.print(&COLUMNS, &Vec::from_iter(list(client).await?.iter().map(row))),
            Self::Reset(command) => command.run(client).await,
            Self::Rm(command) => command.run(client).await,
            Self::Update(command) => command.run(client).await,
        }
    }
}

impl Add {
    async fn run(self, client: &Client) -> Result<()> {
        let recovery_key = match &self.key_file {
            Some(path) => Some(RecoveryKey { key: read_recovery_key(path).await? }),
            None => None,
        };
        let request = AddTargetRequest {
            name: self.name,
            storage: Some(self.storage.storage(self.url)?),
            secret: self.secret.unwrap_or_default(),
            is_read_only: self.read_only,
            recovery_key,
        };

        note("Testing the target…");
        let added = client.backups().add_target(request).await.answer()?;
        let target = BackupTarget::try_from(added.target.unwrap_or_default())?;
        added.warnings.iter().for_each(warn);
        target.storage.host_keys.lines().for_each(|key| note(format_args!("Pinned the host key {key}")));

        if self.key_file.is_some() {
            note(format_args!("Added {}. Backups found: {}.", target.name, added.imported_backups));
            return Ok(());
        }
        note(format_args!(
            "Added {}. Keep this recovery key outside the swarm: no backup can be read without it.",
            target.name
        ));
        try_println!("{}", target.recovery_key.expose())?;
        Ok(())
    }
}

impl Reset {
    async fn run(self, client: &Client) -> Result<()> {
        if !self.force {
            let losses = check(client, &self.name).await?.losses;
            losses.iter().for_each(warn);
            let question = "The swarm gives up what is lost, and can then no longer restore it. If a repository is only \
                            damaged, \"swarmctl backup restore ID\" may still succeed, so try that first.";
            ensure!(losses.is_empty() || confirm::ask(question)?, "nothing was reset");
        }

        let reset = client.backups().reset_target(NameRequest { name: self.name.clone() }).await.answer()?;
        try_println!("Reset {}. Lost backups that were given up: {}.", self.name, reset.lost_backups)?;
        note("The recovery key and the schedules stay. \"swarmctl backup create\" makes a new backup now.");
        Ok(())
    }
}

impl Rm {
    async fn run(self, client: &Client) -> Result<()> {
        let announcement = "The swarm forgets the recovery key, without which nobody can read the backups. \
                            \"swarmctl backup target key\" shows it.";
        if !self.force {
            note(announcement);
            ensure!(confirm::ask("This removes the target.")?, "nothing was removed");
        }

        let remove = async |name: &str| {
            client.backups().remove_target(NameRequest { name: name.into() }).await.answer().map(drop)
        };
        resolve::for_each(&self.names, remove).await
    }
}

impl Update {
    async fn run(self, client: &Client) -> Result<()> {
        let request = UpdateTargetRequest {
            name: self.name.clone(),
            storage: Some(self.storage.storage(self.url.unwrap_or_default())?),
            secret: self.secret.unwrap_or_default(),
            is_read_only: self.read_only,
        };
        client.backups().update_target(request).await.answer()?;
        try_println!("{}", self.name)?;
        Ok(())
    }
}

async fn check(client: &Client, name: &str) -> Result<CheckTargetResponse> {
    note("Checking the storage…");
    client.backups().check_target(NameRequest { name: name.into() }).await.answer()
}

pub(super) async fn list(client: &Client) -> Result<Vec<BackupTarget>> {
    resolve::model(
        client.for_local_reads().backups().list_targets(ListRequest::default()).await.answer()?.targets,
    )
}

fn row(target: &BackupTarget) -> Value {
    let check = &target.check;
    let emptied = check.is_empty.then_some("the storage was emptied, or is not mounted");
    let not_pruned = target.prune_failure.as_ref().map(|failure| failure.reason.as_str());
    let error = emptied.or(check.damage.as_deref()).or(check.failure.as_deref()).or(not_pruned);

    json!({
        "Name": target.name,
        "URL": target.storage.url,
        "Region": target.storage.region,
        "BucketLookup": target.storage.bucket_lookup,
        "HostKeys": target.storage.host_keys,
        "Secret": target.secret.as_deref().unwrap_or_default(),
        "Mode": if target.is_read_only { "read-only" } else { "read-write" },
        "Error": error.unwrap_or_default(),
    })
}
