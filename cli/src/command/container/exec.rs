//! `exec`: runs a command in a running container.

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use docker_json::answer::common::Created;
use docker_json::answer::process;
use serde_json::json;

use crate::client::engine_api::EngineApi;
use crate::exit;
use crate::input::environment::Environment;
use crate::session::{DetachKeys, End, Session, Signals};

#[derive(Debug, Args)]
pub struct Exec {
    #[command(flatten)]
    options: ExecOptions,
    /// The container, and the command: everything after the container belongs to the command
    #[arg(value_names = ["CONTAINER", "COMMAND"], num_args = 2.., required = true, trailing_var_arg = true)]
    container: Vec<String>,
}

#[derive(Debug, Args)]
#[command(mut_args = super::with_boolean_value, args_override_self = true)]
pub struct ExecOptions {
    /// Run the command in the background
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    detach_keys: DetachKeys,
    /// Attach standard input
    #[arg(short, long)]
    interactive: bool,
    /// Allocate a pseudo-terminal
    #[arg(short, long)]
    tty: bool,
    #[command(flatten)]
    environment: Environment,
    /// Give the command all capabilities
    #[arg(long)]
    privileged: bool,
    /// User: <name|uid>[:<group|gid>]
    #[arg(short, long)]
    user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
}

impl Exec {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let (container, command) = split_command(&self.container)?;
        self.options.run(api, container, command).await
    }
}

/// Splits the arguments into the container or task and the command, which may follow `--`.
pub fn split_command(arguments: &[String]) -> Result<(&str, &[String])> {
    let (target, command) = arguments.split_first().context("a command is needed")?;
    let command = if command.first().is_some_and(|word| word == "--") { &command[1..] } else { command };
    let program = command.first().with_context(|| format!("a command is needed after {target}"))?;
    ensure!(!program.starts_with('-'), "{program} is not a command: put flags before {target}");
    Ok((target, command))
}

impl ExecOptions {
    /// Allocates a pseudo-terminal if this command has one, as Compose does.
    pub fn inherit_terminal(&mut self) {
        self.tty |= self.interactive && !self.detach && Session::is_on_terminal();
    }

    pub async fn run(&self, api: &EngineApi, container: &str, command: &[String]) -> Result<()> {
        let session = Session::new(self.tty, self.interactive && !self.detach, self.detach_keys.clone())?;
        let id = self.create(api, container, command, &session).await?;
        let body = json!({ "Detach": self.detach, "Tty": self.tty, "ConsoleSize": session.console_size() });
        let start = api.post(&["exec", &id, "start"]).body(&body);
        if self.detach {
            return start.call().await.map_err(exit::of_failed_start);
        }
        let stream = start.upgrade().await.map_err(exit::of_failed_start)?;
        let (mut signals, resize) = (Signals::catch()?, ["exec", &id, "resize"]);
        // A terminal sends its own signals. One for this process ends it, so that the terminal is restored.
        let signalled = async {
            if self.tty { signals.exit().await } else { signals.forward(api, &["exec", &id, "kill"]).await }
        };
        let ended = tokio::select! {
            ended = session.relay(api, stream, &resize) => ended?,
            ended = signalled => return ended,
        };
        if ended == End::Detached {
            return Ok(());
        }
        let state: process::Exec = api.get(&["exec", &id, "json"]).json().await?;
        let code = state.exit_code.filter(|_| !state.running).map(i64::from);
        exit::with_code(code.context("the connection has ended, but the command still runs")?)
    }

    async fn create(
        &self,
        api: &EngineApi,
        container: &str,
        command: &[String],
        session: &Session,
    ) -> Result<String> {
        let body = json!({
            "Cmd": command,
            "Env": self.environment.variables()?,
            "User": self.user,
            "WorkingDir": self.workdir,
            "Privileged": self.privileged,
            "Tty": self.tty,
            "ConsoleSize": session.console_size(),
            "DetachKeys": self.detach_keys.names(),
            "AttachStdin": session.has_stdin(),
            "AttachStdout": !self.detach,
            "AttachStderr": !self.detach,
        });
        let created: Created = api.post(&["containers", container, "exec"]).body(&body).json().await?;
        Ok(created.id)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        exec: Exec,
    }

    fn command(line: &str) -> Result<String> {
        let exec = Line::try_parse_from(line.split(' '))?.exec;
        let (container, command) = split_command(&exec.container)?;
        Ok(format!("{container}: {}", command.join(" ")))
    }

    #[test]
    fn the_command_may_follow_two_dashes() {
        for line in [
            "exec -it web git log -t -- a",
            "exec -i=false web -- git log -t -- a",
            "exec -- web git log -t -- a",
        ] {
            assert_eq!(command(line).unwrap(), "web: git log -t -- a", "{line}");
        }
        assert!(command("exec web --").is_err());
        assert_eq!(
            command("exec web -it -- sh").unwrap_err().to_string(),
            "-it is not a command: put flags before web"
        );
    }
}
