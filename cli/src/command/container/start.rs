//! `start`: starts stopped containers.

use anyhow::{Result, bail};
use clap::Args;
use docker_json::answer::container::Container;

use super::attach::Attachment;
use super::config::Streams;
use crate::client::engine_api::EngineApi;
use crate::client::resolve;
use crate::session::{DetachKeys, Session};

#[derive(Debug, Args)]
pub struct Start {
    /// Attach the output, forward signals, and exit with the container's exit code
    #[arg(short, long)]
    attach: bool,
    /// Like --attach, and attach standard input
    #[arg(short, long)]
    interactive: bool,
    #[command(flatten)]
    detach_keys: DetachKeys,
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
}

impl Start {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        if !self.attach && !self.interactive {
            // One after the other, since a container may be linked to one before it.
            let start = async |name: &str| api.post(&["containers", name, "start"]).call().await;
            return resolve::for_each(&self.containers, start).await;
        }
        let [name] = &self.containers[..] else { bail!("only one container can be attached: name one") };
        let Container { id, config, host_config, .. } = api.inspect_container(name).await?;
        let streams = Streams::output_and(self.interactive && config.open_stdin);
        let session = Session::new(config.tty, streams.stdin, self.detach_keys)?;
        let attachment = Attachment { id: &id, forwards_signals: !session.has_tty(), session, streams };
        attachment.start(api, host_config.auto_remove).await
    }
}
