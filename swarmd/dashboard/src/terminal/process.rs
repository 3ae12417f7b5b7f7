//! A process with a terminal in a task, through the Engine API of the task's node.

use docker_json::answer::common::Created;
use docker_json::answer::process::Exec;
use proto::model::Task;
use serde::Deserialize;
use serde_json::json;
use tonic::Status;

use super::screen::Size;
use crate::address::Address;
use crate::api::{Api, Result};
use crate::node_api::{NodeApi, Streams};

/// The audit log has room for all of such a command.
pub const MAX_COMMAND_BYTES: usize = 2000;

#[derive(Deserialize)]
pub struct Command {
    /// Empty for an image without one.
    shell: String,
    /// Empty for an interactive shell.
    line: String,
}

pub struct Process {
    node: NodeApi,
    id: String,
}

impl Command {
    fn words(&self) -> Result<Vec<String>> {
        let invalid = |reason: &str| Err(Status::invalid_argument(reason));

        match (self.shell.as_str(), self.line.trim()) {
            (_, line) if line.len() > MAX_COMMAND_BYTES => {
                invalid(&format!("a command may have at most {MAX_COMMAND_BYTES} bytes"))
            }
            ("", "") => invalid("type a command, or choose a shell"),
            ("", line) => shlex::split(line).map_or_else(|| invalid("the command has an unclosed quote"), Ok),
            (shell @ ("sh" | "bash"), "") => Ok(vec![shell.into()]),
            (shell @ ("sh" | "bash"), line) => Ok(vec![shell.into(), "-c".into(), line.into()]),
            (other, _) => invalid(&format!("{other:?} is not a shell: expected sh or bash")),
        }
    }
}

impl Process {
    pub async fn start(api: &Api, task: &str, command: &Command, size: Size) -> Result<(Self, Streams)> {
        let node = api.get::<Task>(task).await?.node;
        let node = node.ok_or_else(|| Status::failed_precondition("this task has no node yet"))?;
        let node = NodeApi::new(api, node.as_str());

        let config = json!({
            "Cmd": command.words()?, "Tty": true, "AttachStdin": true, "AttachStdout": true, "AttachStderr": true,
        });
        let Created { id, .. } =
            node.post(&Address::new(&["containers", task, "exec"]), Some(config)).await?;
        let process = Self { node, id };

        let terminal = json!({ "Tty": true, "ConsoleSize": [size.rows(), size.columns()] });
        let streams = process.node.attach(&process.address("start"), terminal).await?;
        Ok((process, streams))
    }

    /// It fails only if the process or the connection has ended, which the output shows too.
    pub async fn resize(&self, size: Size) {
        let address =
            self.address("resize").with("h", &size.rows().to_string()).with("w", &size.columns().to_string());
        let _ = self.node.post::<()>(&address, None).await;
    }

    /// Sends the signal of a terminal that is closed. Nobody is left to hear of a failure.
    pub async fn hang_up(&self) {
        let _ = self.node.post::<()>(&self.address("kill").with("signal", "HUP"), None).await;
    }

    /// `None` if it still runs, or cannot be reached.
    pub async fn exit_code(&self) -> Option<i64> {
        let state: Exec = self.node.get(&self.address("json")).await.ok()?;
        state.exit_code.filter(|_| !state.running).map(i64::from)
    }

    fn address(&self, request: &str) -> Address {
        Address::new(&["exec", &self.id, request])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(shell: &str, line: &str) -> String {
        let words = Command { shell: shell.into(), line: line.into() }.words();
        words.map_or_else(|error| error.message().into(), |words| words.join("|"))
    }

    #[test]
    fn a_shell_without_a_command_is_interactive() {
        assert_eq!(words("sh", " "), "sh");
        assert_eq!(words("bash", "ls 'a b'"), "bash|-c|ls 'a b'");
        assert_eq!(words("", "ls 'a b'"), "ls|a b");

        assert_eq!(words("", ""), "type a command, or choose a shell");
        assert_eq!(words("", "ls 'a"), "the command has an unclosed quote");
        assert_eq!(words("sh", &"a".repeat(2001)), "a command may have at most 2000 bytes");
    }
}
