//! `backup create`: makes a backup now, or sets a schedule.

use anyhow::{Result, bail};
use clap::Args;
use proto::backup::{CreateRequest, SetScheduleRequest};
use proto::model::{Backup, BackupPart, BackupSchedule, BackupScheduleSpec, BackupState, Retention};

use super::scope::ScopeFlags;
use super::{ls, schedule};
use crate::client::{Answer as _, Client, resolve};
use crate::command::volume::progress;
use crate::output::warning::{Lines, note, warn};
use crate::progress::unless_interrupted;

#[derive(Debug, Args)]
pub struct Create {
    #[command(flatten)]
    volumes: ScopeFlags,
    /// The target of the backup [default: the only one]
    #[arg(long)]
    target: Option<String>,
    /// Back up at these times instead of now, such as '0 3 * * *'; it replaces the schedule for the same volumes and target
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// Time zone of the schedule, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", requires = "schedule")]
    schedule_timezone: Option<String>,
    /// The schedule's backups to keep: counts for last, hourly, daily, weekly, monthly and yearly, such as daily=7,weekly=4 [default: all]
    #[arg(long, value_name = "RULES", requires = "schedule")]
    keep: Option<Retention>,
    /// Verify the schedule's newest backup at these times
    #[arg(long, value_name = "CRON", requires = "schedule")]
    verify: Option<String>,
    /// Print the backup's id, and do not wait for its end
    #[arg(short, long, conflicts_with = "schedule")]
    detach: bool,
}

impl Create {
    pub async fn run(mut self, client: &Client) -> Result<()> {
        match self.schedule.take() {
            Some(cron) => self.set_schedule(client, cron).await,
            None => self.back_up(client).await,
        }
    }

    async fn set_schedule(self, client: &Client, cron: String) -> Result<()> {
        let spec = BackupScheduleSpec {
            target: self.target.unwrap_or_default(),
            cron,
            timezone: self.schedule_timezone.unwrap_or_default(),
            keep: self.keep,
            verify_cron: self.verify,
        };
        let request =
            SetScheduleRequest { scope: Some((&self.volumes.scope()).into()), spec: Some((&spec).into()) };
        let set = client.backups().set_schedule(request).await.answer()?;

        let stored = BackupSchedule::try_from(set.schedule.unwrap_or_default())?;
        set.warnings.iter().for_each(warn);
        try_println!("{}", stored.id)?;
        note(format_args!(
            "The next backup starts at {}. For one now, leave out the schedule.",
            schedule::next_run(&stored)
        ));
        Ok(())
    }

    async fn back_up(self, client: &Client) -> Result<()> {
        let request = CreateRequest {
            scope: Some((&self.volumes.scope()).into()),
            target: self.target.unwrap_or_default(),
        };
        let backup = Backup::try_from(client.backups().create(request).await.answer()?)?;
        if self.detach {
            backup.parts.iter().filter_map(BackupPart::omission).for_each(warn);
            backup.failures().chain(backup.gaps()).for_each(warn);
            try_println!("{}", backup.id.short())?;
            return Ok(());
        }

        let operations = backup.parts.iter().filter_map(|part| Some(part.operation.as_ref()?.to_string()));
        match progress::follow(client, &Vec::from_iter(operations)).await {
            // The finished backup lists the operations' failures together with all others.
            Err(error) if !error.is::<Lines>() => return Err(error),
            Ok(()) | Err(_) => note("Finishing the backup…"),
        }

        let backup =
            unless_interrupted(Box::pin(until_finished(client, &backup)), ls::GOES_ON.into()).await?;
        backup.parts.iter().filter_map(BackupPart::omission).for_each(warn);
        try_println!("Backup {} of {}: {}.", backup.id.short(), backup.scope, backup.status())?;
        resolve::fail_with(&Vec::from_iter(backup.losses().chain(backup.failures()).chain(backup.gaps())))
    }
}

async fn until_finished(client: &Client, backup: &Backup) -> Result<Backup> {
    loop {
        match ls::poll(client, &backup.id).await? {
            Some(backup) if backup.state == BackupState::Running => {}
            Some(backup) => return Ok(backup),
            None => bail!("backup {} was removed", backup.id.short()),
        }
    }
}
