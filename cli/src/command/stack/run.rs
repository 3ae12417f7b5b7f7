//! `stack run`: runs a command in a one-off task, and ends with its exit code. See `docs/internals/task-model.md`.
//!
//! The managers derive the task from the service. `job` follows it, and this file connects it to the user's streams.

pub mod job;

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;

use anyhow::{Context as _, Result, bail, ensure};
use clap::builder::BoolishValueParser;
use clap::{ArgAction, Args};
use proto::model::Task;
use proto::stack::{CreateOneOffRequest, DeployStackRequest, Terminal};

use self::job::Job;
use super::deploy;
use super::members::Members;
use super::selection::StackOptions;
use crate::client::Client;
use crate::client::host::HostOptions;
use crate::command::service::image::ImageOptions;
use crate::command::service::logs;
use crate::exit;
use crate::input::environment::Environment;
use crate::input::settings;
use crate::output::warning::warn;
use crate::session::{DetachKeys, End, Session, Signals};

#[derive(Debug, Args)]
#[command(mut_arg("detach_keys", |flag| flag.help("Key sequence that stops the task and leaves its terminal")))]
#[command(mut_arg("with_registry_auth", |flag| flag.help("Send your registry credentials along, if the service is not deployed")))]
#[command(mut_arg("no_resolve_image", |flag| flag.help("Do not resolve the tag to a digest, if the service is not deployed")))]
pub struct Run {
    #[command(flatten)]
    stack: StackOptions,
    #[command(flatten)]
    environment: Environment,
    /// Command that replaces the service's entry point
    #[arg(long, value_name = "COMMAND", value_parser = settings::words)]
    entrypoint: Option<std::vec::Vec<String>>,
    /// User: <name|uid>[:<group|gid>]
    #[arg(short, long)]
    user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Neither start the services that this one depends on, nor wait for them
    #[arg(long)]
    no_deps: bool,
    /// Attach standard input
    #[arg(short, long, num_args = 0..=1, require_equals = true, value_name = "BOOL", action = ArgAction::Set)]
    #[arg(default_value_t = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    interactive: bool,
    /// Allocate a pseudo-terminal [default: if this command has one]
    #[arg(short, long)]
    tty: bool,
    /// Do not allocate a pseudo-terminal, even if this command has one
    #[arg(short = 'T', long, alias = "no-TTY", conflicts_with = "tty")]
    no_tty: bool,
    #[command(flatten)]
    detach_keys: DetachKeys,
    #[command(flatten)]
    images: ImageOptions,
    /// Remove the task when it ends, as is always done
    #[arg(long = "rm", hide = true)]
    _remove: bool,
    /// The service, and the command [default: the service's]: everything after the service belongs to the command
    #[arg(value_names = ["SERVICE", "COMMAND"], num_args = 1.., required = true, trailing_var_arg = true)]
    service: Vec<String>,
}

/// The way in which the task's streams reach the user.
enum Streams {
    Attached(Session),
    /// Only admins may open a tunnel to a node. Other tokens read the task's log, and send no input.
    Log,
}

impl Run {
    pub async fn run(self, host: &HostOptions) -> Result<()> {
        self.run_and_remove(host).await.map_err(|error| exit::or_code(error, exit::NOT_STARTED))
    }

    async fn run_and_remove(&self, host: &HostOptions) -> Result<()> {
        let client = &Client::connect(host).await?;
        let streams = self.streams(client).await?;
        let request = self.request(client, &streams).await?;

        let mut signals = Signals::catch()?;
        let job = Job::create(client, request).await?;
        let ended = tokio::select! {
            ended = Box::pin(follow(client, &job, &streams)) => ended,
            ended = job.keep_alive() => ended,
            ended = signals.exit() => ended,
        };

        // A second signal ends the waiting. The lease then expires.
        tokio::select! {
            () = job.remove() => ended,
            interrupted = signals.exit() => interrupted,
        }
    }

    async fn streams(&self, client: &Client) -> Result<Streams> {
        if client.is_admin().await? {
            let inherits_terminal = !self.no_tty && self.interactive && Session::is_on_terminal();
            let session =
                Session::new(self.tty || inherits_terminal, self.interactive, self.detach_keys.clone())?;
            return Ok(Streams::Attached(session));
        }

        ensure!(!self.tty, "--tty needs the role admin: leave it out");
        ensure!(
            !(self.interactive && is_input_redirected()),
            "sending input to a task needs the role admin: if the command needs none, add --interactive=false"
        );
        if self.interactive && Session::is_on_terminal() {
            warn(
                "the task gets no input, which needs the role admin; --interactive=false hides this warning",
            );
        }
        Ok(Streams::Log)
    }

    async fn request(&self, client: &Client, streams: &Streams) -> Result<CreateOneOffRequest> {
        // The command may begin with a flag for the entry point.
        let (wanted, command) = match &self.service[..] {
            [service, separator, command @ ..] if separator == "--" => (service, command),
            [service, command @ ..] => (service, command),
            [] => bail!("a service is needed"),
        };
        let members = self.stack.members(client).await?;
        let (service, undeployed) = self.origin(client, &members, wanted).await?;

        let mut request = CreateOneOffRequest {
            service,
            undeployed,
            name: members.stack,
            command: command.to_vec(),
            env: self.environment.variables()?,
            user: self.user.clone().unwrap_or_default(),
            dir: self.workdir.clone().unwrap_or_default(),
            skip_dependencies: self.no_deps,
            ..CreateOneOffRequest::default()
        };
        if let Some(words) = &self.entrypoint {
            request.entrypoint = if words.is_empty() { vec![String::new()] } else { words.clone() };
        }
        if let Streams::Attached(session) = streams {
            let (rows, columns) = session.console_size().unwrap_or_default();
            request.terminal =
                session.has_tty().then(|| Terminal { rows: rows.into(), columns: columns.into() });
            request.open_stdin = session.has_stdin();
        }
        Ok(request)
    }

    /// Returns the service's full name, and its settings from the project if it is not deployed.
    async fn origin(
        &self,
        client: &Client,
        members: &Members,
        wanted: &str,
    ) -> Result<(String, Option<DeployStackRequest>)> {
        if members.get(wanted).is_none()
            && let Some(project) = self.stack.project_with(&members.stack, wanted)?
        {
            let request =
                Box::pin(deploy::request_for_service(client, &project, wanted, self.images)).await?;
            return Ok((translate::service_name(&members.stack, wanted), Some(request)));
        }
        Ok((members.require(wanted)?.name().into(), None))
    }
}

/// Starts the task, passes its output on, and ends with its exit code.
async fn follow(client: &Client, job: &Job<'_>, streams: &Streams) -> Result<()> {
    let task = job.until_prepared().await?;

    let code = match streams {
        Streams::Attached(session) => {
            start_attached(client, job, &task, session).await?;
            job.until_ended(&task).await?
        }
        Streams::Log => {
            job.start(&task).await?;
            logs::follow_to_end(client, &task.id, job.until_ended(&task)).await?
        }
    };
    exit::with_code(code.into())
}

/// Returns when the output has ended. It is requested before the start, so that nothing of a short program is missed.
async fn start_attached(client: &Client, job: &Job<'_>, task: &Task, session: &Session) -> Result<()> {
    let api = client.engine_of(task.node.as_ref().context("the task has no node")?);
    let id = task.id.as_str();

    let attach = api.post(&["containers", id, "attach"]).query("stream", true);
    let attach = attach.query("stdin", session.has_stdin()).query("stdout", true).query("stderr", true);
    let stream = attach.query("detachKeys", session.detach_keys().names()).upgrade().await?;

    job.start(task).await?;
    if session.relay(&api, stream, &["containers", id, "resize"]).await? == End::Detached {
        bail!("the task is stopped, because a one-off task needs its client");
    }
    Ok(())
}

/// Returns whether standard input is a pipe or a file, whose data the user expects the task to get.
fn is_input_redirected() -> bool {
    let metadata = io::stdin().as_fd().try_clone_to_owned().and_then(|stdin| File::from(stdin).metadata());
    metadata.is_ok_and(|metadata| metadata.is_file() || metadata.file_type().is_fifo())
}
