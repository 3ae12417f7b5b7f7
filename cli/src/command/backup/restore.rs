//! `backup restore`: says what a restore replaces, asks, and follows it.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use proto::backup::RestoreRequest;
use proto::operation::Started;

use super::scope::ScopeFlags;
use crate::client::{Answer as _, Client, resolve};
use crate::command::volume::progress;
use crate::input::confirm;
use crate::output::warning::note;
use crate::units;

#[derive(Debug, Args)]
pub struct Restore {
    #[command(flatten)]
    volumes: ScopeFlags,
    /// Restore one volume into this other one, which is created or replaced
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    into: Option<String>,
    /// Put the data on this node [default: the node of each volume]
    #[arg(long)]
    node: Option<String>,
    /// Time to keep the data that is replaced [default: as for a move]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    keep: Option<Duration>,
    /// Do not ask for confirmation
    #[arg(short, long, alias = "yes")]
    force: bool,
    /// Print the ids of the operations, and do not wait for them
    #[arg(short, long)]
    detach: bool,
    /// The id of a backup [default: the newest one with all the chosen volumes]
    #[arg(required_unless_present = "scope", value_parser = NonEmptyStringValueParser::new())]
    backup: Option<String>,
}

impl Restore {
    pub async fn run(self, client: &Client) -> Result<()> {
        let node = match &self.node {
            Some(name) => resolve::machine(client, name).await?.id.into(),
            None => String::new(),
        };
        let request = RestoreRequest {
            backup: self.backup.unwrap_or_default(),
            scope: Some((&self.volumes.scope()).into()),
            into: self.into.unwrap_or_default(),
            node,
            keep: self.keep.map(TryInto::try_into).transpose()?,
            dry_run: true,
        };

        let plan = client.backups().restore(request.clone()).await.answer()?;
        plan.effects.iter().for_each(note);
        if plan.replaces_data && !self.force {
            ensure!(confirm::ask("This takes the data back to that time.")?, "nothing was restored");
        }

        // A newer backup may have finished while the user was reading.
        let request = RestoreRequest { backup: plan.backup_id, dry_run: false, ..request };
        let operation_ids = client.backups().restore(request).await.answer()?.operation_ids;
        progress::follow_unless(self.detach, client, Started { operation_ids, ..Started::default() }).await
    }
}
