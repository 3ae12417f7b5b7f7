//! `task exec`, `task attach`, `task top` and `task cp`: the commands for containers, sent through tunnels to the node of
//! a task.

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use proto::model::{Node, Task};

use super::{stopped, target};
use crate::client::engine_api::EngineApi;
use crate::client::{Client, resolve};
use crate::command::container::{
    AttachOptions, CopyOptions, ExecOptions, Transfer, print_processes, split_command,
};
use crate::exit::Exit;

#[derive(Debug, Args)]
pub struct Exec {
    #[command(flatten)]
    options: ExecOptions,
    /// A task, SERVICE.SLOT or a service, and the command: everything after the task belongs to the command
    #[arg(value_names = ["TASK", "COMMAND"], num_args = 2.., required = true, trailing_var_arg = true)]
    task: Vec<String>,
}

impl Exec {
    pub async fn run(self, client: &Client) -> Result<()> {
        let (wanted, command) = split_command(&self.task)?;
        exec(client, &self.options, wanted, command).await
    }
}

/// `wanted` is a task, `<service>.<slot>` or a service.
pub async fn exec(client: &Client, options: &ExecOptions, wanted: &str, command: &[String]) -> Result<()> {
    let task = find_running(client, wanted).await?;
    on_node(client, &task, async |api| options.run(api, task.id.as_str(), command).await).await
}

#[derive(Debug, Args)]
pub struct Attach {
    #[command(flatten)]
    options: AttachOptions,
    /// A task, SERVICE.SLOT or a service
    task: String,
}

impl Attach {
    pub async fn run(self, client: &Client) -> Result<()> {
        let task = find_running(client, &self.task).await?;
        on_node(client, &task, async |api| self.options.run(api, task.id.as_str()).await).await
    }
}

#[derive(Debug, Args)]
pub struct Top {
    /// A task, SERVICE.SLOT or a service, and options for ps
    #[arg(value_names = ["TASK", "PS OPTIONS"], num_args = 1.., required = true, trailing_var_arg = true)]
    task: Vec<String>,
}

impl Top {
    pub async fn run(self, client: &Client) -> Result<()> {
        let (wanted, options) = self.task.split_first().context("a task is needed")?;
        let task = find_running(client, wanted).await?;
        on_node(client, &task, async |api| print_processes(api, task.id.as_str(), options).await).await
    }
}

#[derive(Debug, Args)]
pub struct Cp {
    #[command(flatten)]
    options: CopyOptions,
    /// TASK:PATH, a path of this machine, or - for a tar archive on standard input
    source: String,
    /// TASK:PATH, a path of this machine, or - for a tar archive on standard output
    destination: String,
}

impl Cp {
    /// A task that has ended has its files for as long as its node keeps the container.
    pub async fn run(self, client: &Client) -> Result<()> {
        let transfer = Transfer::parse("task", &self.source, &self.destination)?;
        let copy = async |task: &Task| {
            on_node(client, task, async |api| self.options.copy(api, task.id.as_str(), &transfer).await).await
        };

        match Box::pin(target::one(client, transfer.container)).await {
            Ok(task) => copy(&task).await,
            Err(error) => match stopped::find(client, transfer.container).await {
                Some(service) => {
                    Box::pin(stopped::with_mounts(client, &service, transfer.remote, copy)).await
                }
                None => Err(error),
            },
        }
    }
}

pub(super) async fn find_running(client: &Client, wanted: &str) -> Result<Task> {
    let task = Box::pin(target::one(client, wanted)).await?;
    let (name, service) = (&task.annotations.name, &task.service_annotations.name);
    let state = if task.status.state.is_started() { "it has ended" } else { task.status.state.name() };
    ensure!(target::runs(&task), "task {name} does not run ({state}); see \"swarmctl service ps {service}\"");
    Ok(task)
}

/// Runs `work` with the Engine API of the task's node. An error names the task and the node.
pub(super) async fn on_node(
    client: &Client,
    task: &Task,
    work: impl AsyncFnOnce(&EngineApi) -> Result<()>,
) -> Result<()> {
    let node =
        task.node.as_ref().with_context(|| format!("task {} has no node yet", task.annotations.name))?;
    let Err(mut error) = Box::pin(work(&client.engine_of(node))).await else { return Ok(()) };
    if error.downcast_ref::<Exit>().is_some_and(|exit| exit.cause.is_none()) || crate::is_broken_pipe(&error)
    {
        return Err(error);
    }
    // Only an error needs the name, so a command that succeeds saves this request.
    let found = resolve::find_optional::<Node>(client, node.as_str()).await.ok().flatten();
    let place = format!(
        "task {} on node {}",
        task.annotations.name,
        found.as_ref().map_or(node.as_str(), Node::name)
    );
    match error.downcast_mut::<Exit>() {
        Some(exit) => exit.cause = exit.cause.take().map(|cause| cause.context(place)),
        None => error = error.context(place),
    }
    Err(error)
}
