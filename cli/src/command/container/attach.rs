//! `attach`, and the part of `run` and `start` that stays with a container until it ends.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::Args;
use docker_json::answer::container::{Container, Exit};

use super::config::Streams;
use crate::client::engine_api::{EngineApi, Response, Stream};
use crate::exit;
use crate::session::{DetachKeys, End, Session, Signals};

/// The time for which a failed `run --rm` waits until its container is gone, so that the name is free again.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub struct Attach {
    #[command(flatten)]
    options: AttachOptions,
    container: String,
}

#[derive(Debug, Args)]
#[command(mut_args = super::with_boolean_value)]
pub struct AttachOptions {
    #[command(flatten)]
    detach_keys: DetachKeys,
    /// Do not attach standard input
    #[arg(long)]
    no_stdin: bool,
    /// Forward signals to the container (only without a TTY)
    #[arg(long, default_value = "true")]
    sig_proxy: bool,
}

impl Attach {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        self.options.run(api, &self.container).await
    }
}

impl AttachOptions {
    pub async fn run(self, api: &EngineApi, name: &str) -> Result<()> {
        let Container { id, state, config, .. } = api.inspect_container(name).await?;
        ensure!(state.running, "cannot attach to the stopped container {name}: start it first");
        ensure!(!state.paused, "cannot attach to the paused container {name}: unpause it first");
        ensure!(!state.restarting, "cannot attach to {name} while it restarts: try again");
        let streams = Streams::output_and(config.open_stdin && !self.no_stdin);
        let session = Session::new(config.tty, streams.stdin, self.detach_keys)?;
        let attachment =
            Attachment { id: &id, forwards_signals: self.sig_proxy && !session.has_tty(), session, streams };
        let end = attachment.wait(api, "not-running").await?;
        attachment.follow(api, attachment.open(api).await?, end, Signals::catch()?).await
    }
}

pub struct Attachment<'a> {
    pub id: &'a str,
    pub session: Session,
    pub streams: Streams,
    pub forwards_signals: bool,
}

impl Attachment<'_> {
    /// Starts the container, and ends with its exit code. Output and exit are requested before the start, so that
    /// nothing of a short program is missed.
    pub async fn start(&self, api: &EngineApi, is_removed_at_exit: bool) -> Result<()> {
        let condition = if is_removed_at_exit { "removed" } else { "next-exit" };
        let (stream, end) = tokio::try_join!(self.open(api), self.wait(api, condition))?;
        let signals = Signals::catch()?;
        if let Err(error) = api.post(&["containers", self.id, "start"]).call().await {
            if is_removed_at_exit {
                let _ = tokio::time::timeout(REMOVAL_TIMEOUT, end.json::<Exit>()).await;
            }
            return Err(exit::of_failed_start(error));
        }
        self.follow(api, stream, end, signals).await
    }

    async fn open(&self, api: &EngineApi) -> Result<Stream> {
        let Streams { stdin, stdout, stderr } = self.streams;
        let request = api.post(&["containers", self.id, "attach"]).query("stream", true);
        let request = request.query("stdin", stdin).query("stdout", stdout).query("stderr", stderr);
        request.query("detachKeys", self.session.detach_keys().names()).upgrade().await
    }

    /// The head of the answer comes when the daemon has begun to wait, and the body when `condition` holds.
    async fn wait(&self, api: &EngineApi, condition: &str) -> Result<Response> {
        api.post(&["containers", self.id, "wait"]).query("condition", condition).send().await
    }

    async fn follow(
        &self,
        api: &EngineApi,
        stream: Stream,
        end: Response,
        mut signals: Signals,
    ) -> Result<()> {
        let until_exit = async {
            let ended = self.session.relay(api, stream, &["containers", self.id, "resize"]).await?;
            // `run --attach stdin` only delivers its input.
            if ended == End::Detached || !(self.streams.stdout || self.streams.stderr) {
                return Ok(());
            }
            exit::with_code(exit_code(end).await?)
        };
        let until_signal = async {
            if self.forwards_signals {
                signals.forward(api, &["containers", self.id, "kill"]).await
            } else {
                signals.exit().await
            }
        };
        tokio::select! {
            ended = until_exit => ended,
            ended = until_signal => ended,
        }
    }
}

/// Reads the answer to a request that waits for a container.
pub async fn exit_code(end: Response) -> Result<i64> {
    match end.json().await? {
        Exit { error: Some(error), .. } if !error.message.is_empty() => bail!("{}", error.message),
        Exit { status_code, .. } => Ok(status_code),
    }
}
