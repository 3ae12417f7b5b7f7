//! `stack exec`: `task exec` with a project's name for the service, and with Compose's defaults for input and terminal.

use anyhow::{Result, ensure};
use clap::Args;

use super::selection::StackOptions;
use crate::client::Client;
use crate::command::container::{ExecOptions, split_command};
use crate::command::task::reach;

#[derive(Debug, Args)]
#[command(mut_arg("interactive", |flag| flag.default_value("true").hide_default_value(false)))]
pub struct Exec {
    #[command(flatten)]
    stack: StackOptions,
    #[command(flatten)]
    options: ExecOptions,
    /// Do not allocate a pseudo-terminal, even if this command has one
    #[arg(short = 'T', long, alias = "no-TTY", conflicts_with = "tty")]
    no_tty: bool,
    /// Number of the replica [default: the lowest that runs]
    #[arg(long, value_name = "N")]
    index: Option<u64>,
    /// The service, and the command: everything after the service belongs to the command
    #[arg(value_names = ["SERVICE", "COMMAND"], num_args = 2.., required = true, trailing_var_arg = true)]
    service: Vec<String>,
}

impl Exec {
    pub async fn run(mut self, client: &Client) -> Result<()> {
        let (wanted, command) = split_command(&self.service)?;
        let members = self.stack.members(client).await?;
        let service = members.require(wanted)?;
        ensure!(
            !service.is_stopped(),
            "service {wanted} is stopped: start it with \"swarmctl stack start\", or use \"swarmctl stack run\""
        );

        let task = match self.index {
            Some(slot) => format!("{}.{slot}", service.name()),
            None => service.name().to_owned(),
        };
        if !self.no_tty {
            self.options.inherit_terminal();
        }
        reach::exec(client, &self.options, &task, command).await
    }
}
