//! The `backup schedule` commands. `backup create --schedule` sets one.

use std::time::SystemTime;

use anyhow::Result;
use clap::{Args, Subcommand};
use proto::backup::{ListRequest, NameRequest};
use proto::model::{Backup, BackupSchedule};
use serde_json::{Value, json};

use super::ls;
use crate::client::{Answer as _, Client, resolve};
use crate::output::format::{Column, ListFormat};
use crate::output::warning::note;
use crate::units;

const COLUMNS: [Column; 6] = [
    ("NAME", "Name"),
    ("SCHEDULE", "Schedule"),
    ("KEEP", "Keep"),
    ("VERIFY", "Verify"),
    ("LAST GOOD", "LastGood"),
    ("NEXT", "Next"),
];

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// List the schedules
    #[command(visible_alias = "list")]
    Ls(ListFormat),
    /// Remove schedules; their backups stay
    #[command(visible_alias = "remove")]
    Rm(Names),
}

#[derive(Debug, Args)]
pub struct Names {
    /// The name of a schedule, such as stack/shop@offsite
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        let listed = client.backups().list_schedules(ListRequest::default()).await.answer()?;
        let schedules: Vec<BackupSchedule> = resolve::readable("schedule", listed.schedules);

        match self {
            Self::Ls(format) => {
                let backups = ls::list(client, ListRequest::default()).await?;
                format.print(&COLUMNS, &Vec::from_iter(schedules.iter().map(|it| row(it, &backups))))
            }
            Self::Rm(Names { names }) => {
                resolve::for_each(&names, async |name| remove(client, name, &schedules).await).await
            }
        }
    }
}

async fn remove(client: &Client, name: &str, schedules: &[BackupSchedule]) -> Result<()> {
    client.backups().remove_schedule(NameRequest { name: name.into() }).await.answer()?;

    let removed = schedules.iter().find(|schedule| schedule.id.as_str() == name);
    if let Some(stack) = removed.and_then(|schedule| schedule.owner.as_ref()) {
        note(format_args!(
            "The file of stack {stack} declares this schedule, so a deploy may bring it back."
        ));
    }
    Ok(())
}

pub(super) fn next_run(schedule: &BackupSchedule) -> String {
    let next = schedule.spec.times().next_after(SystemTime::now());
    next.map_or_else(|_| "never".into(), |time| humantime::format_rfc3339_seconds(time).to_string())
}

fn row(schedule: &BackupSchedule, newest_first: &[Backup]) -> Value {
    let spec = &schedule.spec;
    let last_good = newest_first.iter().find(|backup| backup.is_from(&schedule.id) && backup.is_good());

    json!({
        "Name": schedule.id.as_str(),
        "Target": spec.target,
        "Schedule": format!("{} {}", spec.cron, spec.timezone).trim(),
        "Keep": spec.keep.as_ref().map_or_else(|| "all".to_owned(), ToString::to_string),
        "Verify": spec.verify_cron.as_deref().unwrap_or_default(),
        "LastGood": last_good.map(|backup| units::ago(backup.started_at, SystemTime::now())).unwrap_or_default(),
        "Next": next_run(schedule),
    })
}
