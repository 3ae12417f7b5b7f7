//! `stack rollback`: brings a stack back to an earlier revision.

use std::io::IsTerminal as _;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use proto::stack::{Change, DataRollbackRequest, Effect, RollBackStackRequest, RolloutResponse};

use super::{changes, data_step, members, selection};
use crate::client::{Answer as _, Client, idempotent};
use crate::command::volume::consume;
use crate::input::confirm;
use crate::input::left_data::LeftData;
use crate::output::warning::warn;
use crate::progress::WaitOptions;

#[derive(Debug, Args)]
pub struct Rollback {
    /// Also take the volumes back to the revision's checkpoint; all later writes are lost
    #[arg(long)]
    with_data: bool,
    /// Make the checkpoint itself the live data, which needs no disk space but uses it up
    #[arg(long, requires = "with_data")]
    consume: bool,
    /// Keep the present values of the secrets, such as a password that has changed since
    #[arg(long)]
    keep_secrets: bool,
    #[command(flatten)]
    left_data: LeftData,
    /// Only show what the rollback would change
    #[arg(long, conflicts_with = "quiet")]
    dry_run: bool,
    /// Do not ask for confirmation, and roll back even while a migration runs
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    wait_options: WaitOptions,
    /// Name of the stack [default: the project in the current directory]
    stack: Option<String>,
    /// Number of the revision, as "stack history" shows it [default: the last earlier one that was deployed]
    revision: Option<u64>,
}

impl Rollback {
    pub async fn run(mut self, client: &Client) -> Result<()> {
        let (name, revision) =
            selection::stack_and_revision(client, self.stack.as_deref(), self.revision).await?;
        let stack = members::with_history(client, &name).await?;
        let revision = revision.or_else(|| stack.deployed_revisions().find(|it| *it < stack.revision()));
        let revision =
            revision.with_context(|| format!("stack {name} has no earlier revision that was deployed"))?;

        if self.dry_run {
            return self.preview(client, name, revision).await;
        }

        let answer = if self.with_data {
            self.begin_with_data(client, name, revision).await?
        } else {
            let request = self.request(name, revision);
            self.confirm_older_secrets(client, &request).await?;
            let answer =
                idempotent::send(request, async |request| client.control().roll_back_stack(request).await)
                    .await?;
            self.show(&answer)?;
            answer
        };
        data_step::follow(client, self.wait_options, &answer).await?;
        self.wait_options.wait_for_rollout(client, answer.stack).await
    }

    fn request(&self, name: String, revision: u64) -> RollBackStackRequest {
        let left_data = self.left_data.names.clone();
        RollBackStackRequest { name, revision, force: self.force, left_data, keep_secrets: self.keep_secrets }
    }

    fn data_request(&self, name: String, revision: u64, dry_run: bool) -> DataRollbackRequest {
        let RollBackStackRequest { name, revision, force, left_data, keep_secrets } =
            self.request(name, revision);
        DataRollbackRequest { name, revision, dry_run, force, left_data, keep_secrets, consume: self.consume }
    }

    /// After the rollback, the offer to keep the present secrets would come too late. A script is not asked.
    async fn confirm_older_secrets(&self, client: &Client, request: &RollBackStackRequest) -> Result<()> {
        if self.force || self.keep_secrets || !std::io::stdin().is_terminal() {
            return Ok(());
        }

        let plan = client.control().plan_stack_rollback(request.clone()).await.answer()?;
        let is_older_secret = |change: &Change| change.kind == "secret" && change.effect() == Effect::Update;
        if plan.changes.iter().any(is_older_secret) {
            plan.warnings.iter().for_each(warn);
            ensure!(confirm::ask("This brings older secrets back.")?, "nothing was rolled back");
        }
        Ok(())
    }

    async fn preview(&self, client: &Client, name: String, revision: u64) -> Result<()> {
        try_println!("plan for rolling {name} back to revision {revision}:")?;

        let plan = self.show_plan(client, name, revision).await?;
        if plan.changes.is_empty() && !self.with_data {
            try_println!("no changes")?;
        }
        Ok(())
    }

    fn show(&self, plan: &RolloutResponse) -> Result<()> {
        plan.warnings.iter().for_each(warn);
        if !self.wait_options.is_quiet() {
            changes::print(&plan.volumes, &plan.changes)?;
        }
        Ok(())
    }

    async fn show_plan(&self, client: &Client, name: String, revision: u64) -> Result<RolloutResponse> {
        let plan = if self.with_data {
            let request = self.data_request(name, revision, true);
            client.control().roll_back_stack_with_data(request).await.answer()?
        } else {
            client.control().plan_stack_rollback(self.request(name, revision)).await.answer()?
        };

        self.show(&plan)?;
        plan.decisions.iter().filter(|_| self.with_data).for_each(warn);
        Ok(plan)
    }

    async fn begin_with_data(
        &mut self,
        client: &Client,
        name: String,
        revision: u64,
    ) -> Result<RolloutResponse> {
        let question = format!("This stops stack {name}, and starts revision {revision} on its checkpoint.");
        let first_plan = self.show_plan(client, name.clone(), revision).await;
        let plan = match first_plan {
            Ok(plan) => plan,
            Err(refusal) => {
                consume::offer(refusal, self.force)?;
                self.consume = true;
                self.show_plan(client, name.clone(), revision).await?
            }
        };
        ensure!(self.force || confirm::ask(&question)?, "nothing was rolled back");

        let request = self.data_request(name, revision, false);
        let answer = client.control().roll_back_stack_with_data(request).await.answer()?;
        answer.warnings.iter().filter(|warning| !plan.warnings.contains(warning)).for_each(warn);
        Ok(answer)
    }
}
