//! `swarm upgrade`: hands a release to the managers, who plan the upgrade and carry it out.

mod backup;
mod follow;
mod upload;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::Args;
use proto::model;
use proto::upgrade::{PlanRequest, PlanResponse, StartRequest, StepState, Timing};
use release::{Folder, Signature};

use self::backup::Backup;
use crate::client::{Answer as _, Client};
use crate::input::{confirm, text_file};
use crate::output::warning::{note, warn};
use crate::trust::{KeyFlag, TrustFlags};
use crate::units;

#[derive(Debug, Args)]
pub struct Upgrade {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Only show the plan
    #[arg(long)]
    dry_run: bool,
    /// Time that a new daemon has to rejoin the swarm before its node rolls back
    #[arg(long, value_name = "DURATION", default_value = "3m", value_parser = seconds)]
    timeout: u32,
    /// Time for which a new daemon must then stay up
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = seconds)]
    monitor: u32,
    #[command(flatten)]
    backup: Backup,
    #[command(flatten)]
    key: KeyFlag,
    /// Show the state of the last upgrade
    #[arg(long, conflicts_with_all = START_ARGUMENTS, conflicts_with = "cancel")]
    status: bool,
    /// End the upgrade after the node that is switching
    #[arg(long, conflicts_with_all = START_ARGUMENTS)]
    cancel: bool,
    /// Folder with the release's SHA256SUMS and packages
    #[arg(value_name = "FOLDER", required_unless_present_any = ["status", "cancel"])]
    folder: Option<PathBuf>,
}

const START_ARGUMENTS: [&str; 7] =
    ["folder", "dry_run", "timeout", "monitor", "backup", "passphrase_file", "release_key"];

impl Upgrade {
    pub async fn run(self, client: &Client) -> Result<()> {
        match &self.folder {
            Some(folder) => Box::pin(self.upgrade(client, folder)).await,
            None if self.status => follow::status(client).await,
            None => follow::cancel(client).await,
        }
    }

    async fn upgrade(&self, client: &Client, folder: &Path) -> Result<()> {
        let folder = Folder::open(folder, text_file::decode)?;
        let version = folder.index().version();
        let index = folder.index_text().to_owned();

        self.check_role(client, &index).await?;
        let is_running =
            |last: &model::Upgrade| last.is_active() && last.index.parse().as_ref() == Ok(folder.index());
        if follow::last(client).await?.as_ref().is_some_and(is_running) {
            follow::status(client).await?;
            return if self.dry_run { Ok(()) } else { follow::until_complete(client).await };
        }

        let Some(signature) = folder.signature().map(Signature::to_string) else {
            anyhow::bail!(
                "the release is not signed, so the nodes would refuse it: get a signed one, or check it and sign it in a \
                 checkout with \"make sign RELEASE=FOLDER\""
            );
        };
        let trust = TrustFlags { key: self.key.clone(), allow_unsigned: false };
        let mut verdict = trust.verify(&folder, Some(client)).await?;
        let request = PlanRequest { index: index.clone(), signature: signature.clone() };
        let plan = client.upgrades().plan(request).await.answer()?;
        follow::print_steps(&plan.steps)?;
        plan.warnings.iter().for_each(warn);
        if plan.sources.is_empty() {
            report_nothing_to_do(&plan)?;
            if !self.dry_run {
                verdict.remember_or_warn(client).await;
            }
            return Ok(());
        }

        let uploads = upload::verify(&folder, &plan.sources)?;
        if self.dry_run || !self.confirm(&format!("This upgrades the nodes to {version}, one at a time."))? {
            return Ok(());
        }

        self.backup.save(client, version, &plan.steps).await?;
        for (source, path) in uploads {
            upload::send(client, source, &path).await?;
        }

        // With the key, the nodes verify this release already. Managers of 0.4 can take it only after the upgrade.
        let _ = verdict.remember(client).await;

        let timing = Some(Timing { timeout_seconds: self.timeout, monitor_seconds: self.monitor });
        client.upgrades().start(StartRequest { index, timing, signature }).await.answer()?;
        note("The managers stage the packages, and continue even if this command ends.");
        follow::until_complete(client).await?;
        verdict.remember_or_warn(client).await;
        Ok(())
    }

    /// Lets the manager refuse the call that the user means, so that the error and the audit log name it.
    async fn check_role(&self, client: &Client, index: &str) -> Result<()> {
        if client.is_admin().await? {
            return Ok(());
        }

        let index = index.to_owned();
        if self.dry_run {
            client.upgrades().plan(PlanRequest { index, ..PlanRequest::default() }).await.answer().map(drop)
        } else {
            // A request without timing starts nothing, whatever the role.
            client
                .upgrades()
                .start(StartRequest { index, ..StartRequest::default() })
                .await
                .answer()
                .map(drop)
        }
    }

    fn confirm(&self, announcement: &str) -> Result<bool> {
        if self.yes {
            return Ok(true);
        }
        let can_ask = std::io::stdin().is_terminal();
        ensure!(can_ask, "cannot ask for confirmation, since standard input is not a terminal: use --yes");
        confirm::ask(announcement)
    }
}

fn report_nothing_to_do(plan: &PlanResponse) -> Result<()> {
    let has_release = plan.steps.iter().any(|step| step.state() == StepState::UpToDate);
    ensure!(has_release, "the managers can upgrade none of the nodes: see the reasons above");

    try_println!("There is nothing to upgrade.")?;
    Ok(())
}

fn seconds(text: &str) -> Result<u32, String> {
    let seconds = u32::try_from(units::duration(text)?.as_secs()).ok();
    seconds.filter(|seconds| Timing::SECONDS.contains(seconds)).ok_or_else(|| "expected 1s to 1h".into())
}
