//! `stack rollback`: brings a stack back to an earlier revision.

use anyhow::{Context as _, Result};
use clap::Args;
use proto::stack::RollBackStackRequest;

use super::{changes, members};
use crate::client::{Client, idempotent};
use crate::output::warning::warn;
use crate::progress::WaitOptions;

#[derive(Debug, Args)]
pub struct Rollback {
    #[command(flatten)]
    wait_options: WaitOptions,
    stack: String,
    /// Number of the revision, as "stack history" shows it [default: the last earlier one that was deployed]
    revision: Option<u64>,
}

impl Rollback {
    pub async fn run(self, client: &Client) -> Result<()> {
        let (stack, name) = (members::with_history(client, &self.stack).await?, self.stack);
        let revision = self.revision.or_else(|| stack.deployed_revisions().find(|it| *it < stack.revision()));
        let revision =
            revision.with_context(|| format!("stack {name} has no earlier revision that was deployed"))?;
        let request = RollBackStackRequest { name, revision };
        let answer =
            idempotent::send(request, async |request| client.control().roll_back_stack(request).await)
                .await?;
        answer.warnings.iter().for_each(warn);
        if !self.wait_options.is_quiet() {
            changes::print(&answer.changes)?;
        }
        self.wait_options.wait_for_rollout(client, answer.stack).await
    }
}
