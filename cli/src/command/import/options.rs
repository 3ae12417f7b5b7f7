//! The flags, the first steps and the last steps that both kinds of import share.

use std::time::Duration;

use anyhow::Result;
use clap::Args;

use crate::client::Client;
use crate::client::engine_api::EngineApi;
use crate::client::host::HostOptions;
use crate::command::service::image::ImageOptions;
use crate::import::signals::Signals;
use crate::import::{Import, helper};
use crate::output::warning::warn;
use crate::units;

#[derive(Debug, Args)]
pub struct ImportOptions {
    /// Socket of Docker's daemon, which for a swarm must be a manager
    #[arg(long, value_name = "SOCKET", default_value = "unix:///var/run/docker.sock")]
    pub from: String,
    /// Only print the report
    #[arg(long, group = "mode")]
    pub dry_run: bool,
    /// Time limit for tasks to stop or to start; after it, Docker's containers start again
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = units::duration)]
    timeout: Duration,
    /// Send your registry credentials to the nodes, so that they can pull the images
    #[arg(long)]
    with_registry_auth: bool,
}

impl ImportOptions {
    /// Connects to both daemons, runs `work`, and removes its helpers however it has ended.
    pub async fn run(
        &self,
        host: &HostOptions,
        work: impl AsyncFnOnce(&Import, &mut Signals) -> Result<()>,
    ) -> Result<()> {
        let docker = EngineApi::of_docker(&self.from)?;
        let images = ImageOptions::with_login(self.with_registry_auth);
        let import = Import::new(Client::connect(host).await?, docker, images, self.timeout);
        let mut signals = Signals::catch()?;

        let outcome = Box::pin(work(&import, &mut signals)).await;
        if let Err(error) = signals.unless_ctrl_c(Box::pin(helper::clean_up(&import))).await {
            warn(format_args!("services named swarmd-import-… may be left: {error:#}"));
        }
        outcome
    }
}
