//! `run`: creates a container and starts it.

use anyhow::{Result, ensure};
use clap::Args;

use super::attach::Attachment;
use super::config::Streams;
use super::create::Create;
use crate::client::engine_api::EngineApi;
use crate::exit;
use crate::session::{DetachKeys, Session};

#[derive(Debug, Args)]
#[command(mut_args = super::with_boolean_value)]
pub struct Run {
    /// Run the container in the background, and print its id
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    detach_keys: DetachKeys,
    /// Forward signals to the container
    #[arg(long, default_value = "true")]
    sig_proxy: bool,
    #[command(flatten)]
    create: Create,
}

impl Run {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let ended = if self.detach { self.in_background(api).await } else { self.in_foreground(api).await };
        ended.map_err(|error| exit::or_code(error, exit::NOT_STARTED))
    }

    async fn in_background(&self, api: &EngineApi) -> Result<()> {
        ensure!(!self.create.config.names_streams(), "--attach conflicts with --detach: give one of them");
        let id = self.create.create(api, Streams::default(), None).await?;
        // The id is needed to remove the container also if it does not start.
        let printed = try_println!("{id}");
        api.post(&["containers", &id, "start"]).call().await.map_err(exit::of_failed_start)?;
        Ok(printed?)
    }

    async fn in_foreground(&self, api: &EngineApi) -> Result<()> {
        let config = &self.create.config;
        let streams = config.streams();
        let session = Session::new(config.has_tty(), streams.stdin, self.detach_keys.clone())?;
        let id = self.create.create(api, streams, session.console_size()).await?;
        if !streams.stdout && !streams.stderr {
            try_println!("{id}")?;
        }
        let attachment = Attachment { id: &id, session, streams, forwards_signals: self.sig_proxy };
        attachment.start(api, config.is_removed_at_exit()).await
    }
}
