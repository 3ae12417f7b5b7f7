//! The commands that send one request for each container: `stop`, `restart`, `kill`, `pause`, `unpause`, `wait`,
//! `rename` and `rm`.

use anyhow::Result;
use clap::Args;

use super::attach::exit_code;
use crate::client::engine_api::{EngineApi, is_not_found};
use crate::client::resolve;

/// The number of requests at a time. Each `stop` may take its whole grace period.
const PARALLELISM: usize = 50;

#[derive(Debug, Args)]
pub struct Containers {
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
}

impl Containers {
    async fn for_each(&self, action: impl AsyncFn(&str) -> Result<()>) -> Result<()> {
        resolve::for_each_concurrently(&self.containers, PARALLELISM, action).await
    }

    pub async fn post(&self, api: &EngineApi, action: &str) -> Result<()> {
        self.for_each(async |name: &str| api.post(&["containers", name, action]).call().await).await
    }

    pub async fn wait(&self, api: &EngineApi) -> Result<()> {
        // All requests come first, since a container with --rm is gone when it has stopped.
        let mut ends = Vec::new();
        for name in &self.containers {
            ends.push(api.post(&["containers", name, "wait"]).send().await);
        }
        let mut failed = Vec::new();
        for end in ends {
            match async { exit_code(end?).await }.await {
                Ok(code) => try_println!("{code}")?,
                Err(error) => failed.push(format!("{error:#}")),
            }
        }
        resolve::fail_with(&failed)
    }
}

#[derive(Debug, Args)]
pub struct Stop {
    /// Signal that stops the container [default: the container's stop signal]
    #[arg(short, long)]
    signal: Option<String>,
    /// Seconds to wait before killing the container; -1 for never [default: the container's stop timeout]
    #[arg(short, long, alias = "time", value_name = "SECONDS", allow_negative_numbers = true)]
    timeout: Option<i32>,
    #[command(flatten)]
    containers: Containers,
}

impl Stop {
    /// `action` is `stop` or `restart`.
    pub async fn run(self, api: &EngineApi, action: &str) -> Result<()> {
        let stop = async |name: &str| {
            let request = api.post(&["containers", name, action]);
            request.optional("signal", self.signal.as_ref()).optional("t", self.timeout).call().await
        };
        self.containers.for_each(stop).await
    }
}

#[derive(Debug, Args)]
pub struct Kill {
    /// Name or number of the signal
    #[arg(short, long, default_value = "KILL")]
    signal: String,
    #[command(flatten)]
    containers: Containers,
}

impl Kill {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let kill = async |name: &str| {
            api.post(&["containers", name, "kill"]).query("signal", &self.signal).call().await
        };
        self.containers.for_each(kill).await
    }
}

#[derive(Debug, Args)]
pub struct Rename {
    container: String,
    new_name: String,
}

impl Rename {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        api.post(&["containers", &self.container, "rename"]).query("name", &self.new_name).call().await
    }
}

#[derive(Debug, Args)]
pub struct Rm {
    /// Kill running containers, and ignore names that do not exist
    #[arg(short, long)]
    force: bool,
    /// Also remove their anonymous volumes
    #[arg(short, long)]
    volumes: bool,
    #[command(flatten)]
    containers: Containers,
}

impl Rm {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let remove = async |name: &str| {
            let request =
                api.delete(&["containers", name]).query("force", self.force).query("v", self.volumes);
            match request.call().await {
                Err(error) if self.force && is_not_found(&error) => Ok(()),
                removed => removed,
            }
        };
        self.containers.for_each(remove).await
    }
}
