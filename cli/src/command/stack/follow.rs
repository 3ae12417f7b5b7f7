//! `stack follow`: lets the managers deploy each new commit of a repository.

mod flags;
mod ls;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use proto::model::short_commit;
use proto::source::{FollowRequest, FollowResponse, StackRequest, SyncStackRequest};

use self::flags::SourceFlags;
use crate::client::{Answer as _, Client, idempotent, resolve};
use crate::input::left_data::LeftData;
use crate::output::stdout::write_lines;
use crate::output::warning::{note, warn};
use crate::progress::{WaitOptions, sync};

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Follow {
    #[command(subcommand)]
    command: Option<Command>,
    /// Name of the stack; if it already follows a repository, only the given settings change
    #[arg(required = true)]
    stack: Option<String>,
    #[command(flatten)]
    flags: SourceFlags,
    /// Send a token to an http:// server outside of the swarm, although others can read it
    #[arg(long)]
    allow_http: bool,
    /// Only show what the newest commit would change
    #[arg(long)]
    dry_run: bool,
    /// Take over a running stack although the repository would change or remove its services
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    left_data: LeftData,
    #[command(flatten)]
    wait_options: WaitOptions,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the stacks that follow a repository
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
}

#[derive(Debug, Args)]
pub struct Sync {
    /// Name of the stack
    stack: String,
    /// Make this file or folder of the project as the commit has it; a task's version is set aside
    #[arg(long, value_name = "PATH")]
    overwrite: Vec<String>,
    #[command(flatten)]
    left_data: LeftData,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait_options: WaitOptions,
}

#[derive(Debug, Args)]
pub struct Unfollow {
    /// Names of stacks
    #[arg(required = true, value_name = "STACK")]
    stacks: Vec<String>,
}

impl Follow {
    pub async fn run(self, client: &Client) -> Result<()> {
        if let Some(Command::Ls(command)) = self.command {
            return command.run(client).await;
        }
        let stack = self.stack.unwrap_or_default();

        let current = sync::find(client, &stack).await?.and_then(|status| status.source?.spec);
        let spec = self.flags.apply(current.unwrap_or_default())?;
        ensure!(!spec.url.is_empty(), "stack {stack} follows no repository yet: name one with --git");

        if self.wait_options.shows_progress() {
            note("checking the newest commit");
        }
        let request = FollowRequest {
            stack: stack.clone(),
            spec: Some(spec),
            dry_run: self.dry_run,
            force: self.force,
            left_data: self.left_data.names,
            allow_http: self.allow_http,
        };
        let answer = Box::pin(client.sources().follow(request)).await.answer()?;
        answer.warnings.iter().for_each(warn);

        let Some(status) = answer.status else { return print_plan(&answer) };
        if !answer.webhook_url.is_empty() && !self.wait_options.is_quiet() {
            note(format_args!("Let the forge send its webhooks to {}", answer.webhook_url));
        }

        if status.source.as_ref().is_some_and(|source| source.request.is_some()) {
            let result = Box::pin(self.wait_options.wait_for_sync(client, status)).await;
            return result
                .inspect_err(|_| note(format_args!("Stack {stack} follows the repository all the same.")));
        }
        if !status.reason.is_empty() {
            warn(format_args!(
                "{}; \"swarmctl stack sync {stack}\" deploys the newest commit",
                status.reason
            ));
        }
        Ok(try_println!("the source of stack {stack} is saved")?)
    }
}

impl Sync {
    pub async fn run(self, client: &Client) -> Result<()> {
        let request = SyncStackRequest {
            stack: self.stack,
            overwritten: self.overwrite,
            left_data: self.left_data.names,
        };
        if self.dry_run {
            return print_plan(&Box::pin(client.sources().plan_sync(request)).await.answer()?);
        }
        let status = client.sources().sync(request).await.answer()?;

        if !self.wait_options.is_quiet() {
            status.differences.iter().for_each(|difference| note(format_args!("Git replaces: {difference}")));
        }
        Box::pin(self.wait_options.wait_for_sync(client, status)).await
    }
}

impl Unfollow {
    pub async fn run(self, client: &Client) -> Result<()> {
        resolve::for_each(&self.stacks, async |stack| {
            let request = StackRequest { stack: stack.into() };
            idempotent::remove(request, async |request| client.sources().unfollow(request).await).await
        })
        .await
    }
}

fn print_plan(answer: &FollowResponse) -> Result<()> {
    try_println!("commit {}", short_commit(&answer.commit))?;
    Ok(write_lines(answer.plan.trim_end())?)
}
