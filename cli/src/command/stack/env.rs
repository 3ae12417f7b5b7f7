//! `stack env`: changes environment variables without the project's files.

use anyhow::{Context as _, Result};
use clap::Args;
use proto::stack::SetEnvironmentRequest;

use super::changes;
use super::selection::StackOptions;
use crate::client::{Client, idempotent};
use crate::output::warning::{note, warn};
use crate::progress::WaitOptions;

#[derive(Debug, Args)]
pub struct Env {
    #[command(flatten)]
    stack: StackOptions,
    /// Change only this service, and add the variables that it lacks [default: the services that have them]
    #[arg(long)]
    service: Vec<String>,
    /// Remove a variable
    #[arg(long, value_name = "KEY")]
    rm: Vec<String>,
    #[command(flatten)]
    wait_options: WaitOptions,
    /// Variables to set; a key alone takes its value from your environment
    #[arg(value_name = "KEY[=VALUE]", required_unless_present = "rm")]
    variables: Vec<String>,
}

impl Env {
    pub async fn run(self, client: &Client) -> Result<()> {
        let values = self.variables.iter().map(|entry| variable(entry)).collect::<Result<_>>()?;
        let members = self.stack.members(client).await?;
        let services = self.service.iter().map(|name| Ok(members.require(name)?.name().to_owned()));
        let services = services.collect::<Result<_>>()?;

        let request = SetEnvironmentRequest { name: members.stack, services, values, removed: self.rm };
        let answer =
            idempotent::send(request, async |request| client.control().set_stack_environment(request).await)
                .await?;

        answer.warnings.iter().for_each(warn);
        if !self.wait_options.is_quiet() && !answer.changes.is_empty() {
            changes::print(&[], &answer.changes)?;
            note("Change the project too, or its next deploy takes this back.");
        }
        self.wait_options.wait_for_rollout(client, answer.stack).await
    }
}

fn variable(entry: &str) -> Result<(String, String)> {
    if let Some((key, value)) = entry.split_once('=') {
        return Ok((key.into(), value.into()));
    }

    let value = std::env::var(entry).ok().with_context(|| {
        format!("your environment has no variable {entry}: write {entry}=VALUE, or name a stack with --stack")
    })?;
    Ok((entry.into(), value))
}
