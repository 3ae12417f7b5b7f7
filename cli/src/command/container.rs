//! The commands for the containers of this machine. Most of them also exist without the word `container`.

mod attach;
mod config;
mod cp;
mod create;
mod exec;
mod lifecycle;
mod logs;
mod port;
mod ps;
mod run;
mod start;
mod stats;
mod top;

use anyhow::Result;
use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction, Subcommand};

pub use self::attach::AttachOptions;
pub use self::config::{Endpoint, EndpointOptions};
pub use self::cp::{CopyOptions, Transfer};
pub use self::exec::{ExecOptions, split_command};
pub use self::ps::Ps;
pub use self::stats::{StatsOptions, Subject};
pub use self::top::print_processes;
use super::inspect::{InspectObjects, Kind};
use super::prune::Prune;
use crate::client::engine_api::EngineApi;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    #[command(flatten)]
    Common(Common),
    /// List containers
    #[command(visible_aliases = ["list", "ps"])]
    Ls(Ps),
    /// Show containers in detail
    Inspect(InspectObjects),
    /// Remove all stopped containers
    Prune(Prune),
}

/// The commands that have the same name with and without the word `container`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Common {
    /// Create a container on this machine and start it
    Run(Box<run::Run>),
    /// Create a container on this machine
    Create(Box<create::Create>),
    /// Start stopped containers
    Start(start::Start),
    /// Stop containers
    Stop(lifecycle::Stop),
    /// Restart containers
    Restart(lifecycle::Stop),
    /// Send a signal to containers
    Kill(lifecycle::Kill),
    /// Pause all processes in containers
    Pause(lifecycle::Containers),
    /// Resume paused containers
    Unpause(lifecycle::Containers),
    /// Wait until containers have stopped, and print their exit codes
    Wait(lifecycle::Containers),
    /// Rename a container
    Rename(lifecycle::Rename),
    /// Remove containers
    #[command(alias = "remove")]
    Rm(lifecycle::Rm),
    /// Show the output of a container
    Logs(logs::Logs),
    /// List the published ports of a container
    Port(port::Port),
    /// Attach this terminal to the main process of a running container
    Attach(attach::Attach),
    /// Run a command in a running container
    Exec(exec::Exec),
    /// List the processes of a container
    Top(top::Top),
    /// Show the resources that containers use
    Stats(stats::Stats),
    /// Copy files between a container and this machine
    Cp(cp::Cp),
}

impl Command {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        match self {
            Self::Common(command) => command.run(api).await,
            Self::Ls(command) => command.run(api).await,
            Self::Inspect(command) => command.run(api, &[Kind::Container]).await,
            Self::Prune(command) => command.containers(api).await,
        }
    }
}

impl Common {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        match self {
            Self::Run(command) => command.run(api).await,
            Self::Create(command) => command.run(api).await,
            Self::Start(command) => command.run(api).await,
            Self::Stop(command) => command.run(api, "stop").await,
            Self::Restart(command) => command.run(api, "restart").await,
            Self::Kill(command) => command.run(api).await,
            Self::Pause(containers) => containers.post(api, "pause").await,
            Self::Unpause(containers) => containers.post(api, "unpause").await,
            Self::Wait(containers) => containers.wait(api).await,
            Self::Rename(command) => command.run(api).await,
            Self::Rm(command) => command.run(api).await,
            Self::Logs(command) => command.run(api).await,
            Self::Port(command) => command.run(api).await,
            Self::Attach(command) => command.run(api).await,
            Self::Exec(command) => command.run(api).await,
            Self::Top(command) => command.run(api).await,
            Self::Stats(command) => command.run(api).await,
            Self::Cp(command) => command.run(api).await,
        }
    }
}

/// Lets a switch take a value, as in `--rm=false`, which scripts write for Docker. Other arguments stay as they are.
fn with_boolean_value(argument: Arg) -> Arg {
    if !matches!(argument.get_action(), ArgAction::SetTrue) {
        return argument;
    }
    let has_default = !argument.get_default_values().is_empty();
    let argument =
        if has_default { argument } else { argument.default_value("false").hide_default_value(true) };
    let argument = argument.action(ArgAction::Set).num_args(0..=1).require_equals(true).value_name("BOOL");
    argument.default_missing_value("true").value_parser(BoolishValueParser::new()).hide_possible_values(true)
}
