//! `backup rm`: has the managers delete backups, and waits until their data is gone.

use anyhow::{Result, bail};
use clap::Args;
use proto::backup::RemoveRequest;
use proto::model::Backup;

use super::{ls, target};
use crate::client::{Answer as _, Client};
use crate::progress::unless_interrupted;

#[derive(Debug, Args)]
pub struct Rm {
    /// Also delete backups that were in the target when it was added
    #[arg(short, long)]
    force: bool,
    /// Do not wait until the data is deleted
    #[arg(short, long)]
    detach: bool,
    /// The id of a backup
    #[arg(required = true, value_name = "BACKUP")]
    backups: Vec<String>,
}

impl Rm {
    pub async fn run(self, client: &Client) -> Result<()> {
        let mut backups = Vec::new();
        for id in &self.backups {
            backups.push(ls::find(client, id).await?);
        }

        // The backups that are marked by then share one prune.
        for backup in &backups {
            client
                .backups()
                .remove(RemoveRequest { backup: backup.id.to_string(), force: self.force })
                .await
                .answer()?;
            try_println!("{}", backup.id.short())?;
        }

        if self.detach {
            return Ok(());
        }
        unless_interrupted(Box::pin(until_gone(client, &backups)), ls::GOES_ON.into()).await
    }
}

async fn until_gone(client: &Client, backups: &[Backup]) -> Result<()> {
    for backup in backups {
        while ls::poll(client, &backup.id).await?.is_some() {
            let target = target::list(client).await?.into_iter().find(|target| target.name == backup.target);
            if let Some(failure) = target.and_then(|target| target.prune_failure) {
                bail!("the data is not deleted yet, and the managers keep trying: {}", failure.reason);
            }
        }
    }
    Ok(())
}
