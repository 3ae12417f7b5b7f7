//! The `stack` commands. A service belongs to a stack by the label that Docker's client gives it.

mod changes;
mod config;
mod convert_labels;
mod data_step;
pub mod deploy;
mod env;
mod exec;
mod folders;
mod follow;
mod held_layer;
mod history;
mod images;
mod lifecycle;
mod local_networks;
mod logs;
mod ls;
mod members;
mod outdated;
mod ps;
mod pull;
mod rm;
mod rollback;
pub mod run;
mod selection;
mod services;
mod show;

use anyhow::Result;
use clap::Subcommand;

use self::lifecycle::Verb;
use crate::client::Client;
use crate::client::host::HostOptions;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Run a Compose project on the swarm, or update it
    #[command(visible_alias = "up")]
    Deploy(deploy::Deploy),
    /// Show what a deploy would change, and which tasks it would restart
    Diff(deploy::Diff),
    /// Deploy each new commit of a Git repository
    Follow(Box<follow::Follow>),
    /// Deploy the newest commit now, even if it has failed or the stack differs from Git
    Sync(follow::Sync),
    /// Stop following a repository; the stack keeps running
    Unfollow(follow::Unfollow),
    /// List the services whose tag has moved to a newer image
    Outdated(outdated::Outdated),
    /// Download the newest versions of a project's images, for the next deploy
    Pull(pull::Pull),
    /// Check a Compose project, and print it with its files merged and its variables replaced
    Config(config::Config),
    /// Print the routes that replace a project's labels for Traefik, as a Compose file
    ConvertLabels(convert_labels::ConvertLabels),
    /// List stacks
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// List the services of a stack
    Services(services::Services),
    /// List the tasks of a stack
    Ps(ps::Ps),
    /// Show the output of a stack's services
    Logs(logs::Logs),
    /// List the revisions of a stack
    History(history::History),
    /// Print a deployed revision as a Compose file, or what it has changed
    Show(show::Show),
    /// Change environment variables of a deployed stack, in a new revision
    Env(env::Env),
    /// Bring a stack back to an earlier revision, with its secrets and configs
    Rollback(rollback::Rollback),
    /// Run a command in a new task with the settings of a service
    Run(Box<run::Run>),
    /// Run a command in a running task of a service
    Exec(Box<exec::Exec>),
    /// Stop services, and keep their settings and data
    Stop(lifecycle::Services),
    /// Start stopped services, and those that they depend on
    Start(lifecycle::Services),
    /// Replace the tasks of services
    Restart(lifecycle::Services),
    /// Remove stacks; their volumes stay unless --volumes is given
    #[command(visible_aliases = ["remove", "down"])]
    Rm(rm::Rm),
}

impl Command {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        match self {
            Self::Deploy(command) => Box::pin(command.run(host)).await,
            Self::Diff(command) => Box::pin(command.run(host)).await,
            Self::Follow(command) => Box::pin(command.run(&Client::connect(host).await?)).await,
            Self::Sync(command) => Box::pin(command.run(&Client::connect(host).await?)).await,
            Self::Unfollow(command) => command.run(&Client::connect(host).await?).await,
            Self::Outdated(command) => Box::pin(command.run(&Client::connect(host).await?)).await,
            Self::Pull(command) => Box::pin(command.run(host)).await,
            Self::Config(command) => command.run(),
            Self::ConvertLabels(command) => Box::pin(command.run()).await,
            Self::Ls(command) => command.run(&Client::connect(host).await?).await,
            Self::Services(command) => command.run(&Client::connect(host).await?).await,
            Self::Ps(command) => command.run(&Client::connect(host).await?).await,
            Self::Logs(command) => command.run(&Client::connect(host).await?).await,
            Self::History(command) => command.run(&Client::connect(host).await?).await,
            Self::Show(command) => Box::pin(command.run(&Client::connect(host).await?)).await,
            Self::Env(command) => Box::pin(command.run(&Client::connect(host).await?)).await,
            Self::Rollback(command) => Box::pin(command.run(&Client::connect(host).await?)).await,
            Self::Run(command) => Box::pin(command.run(host)).await,
            Self::Exec(command) => Box::pin(command.run(&Client::connect(host).await?)).await,
            Self::Stop(services) => Box::pin(services.run(&Client::connect(host).await?, Verb::Stop)).await,
            Self::Start(services) => Box::pin(services.run(&Client::connect(host).await?, Verb::Start)).await,
            Self::Restart(services) => {
                Box::pin(services.run(&Client::connect(host).await?, Verb::Restart)).await
            }
            Self::Rm(command) => command.run(&Client::connect(host).await?).await,
        }
    }
}
