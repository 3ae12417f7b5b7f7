//! Moves what Docker runs into this swarm, on the same machines. See `docs/internals/import.md`.
//!
//! `swarm` moves the services of a Docker swarm, and `project` a project of Compose. The other modules serve
//! both.
//!
//! Invariant: no data of Docker's is deleted, and a move that fails starts Docker's containers again.

mod api;
mod copy_back;
mod files;
#[cfg(test)]
mod fixtures;
pub mod helper;
mod host_paths;
mod images;
mod machine;
mod placement;
pub mod project;
pub mod signals;
pub mod swarm;
mod tasks;
mod volumes;

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::client::Client;
use crate::client::engine_api::{self, EngineApi};
use crate::command::service::image::ImageOptions;

const POLL_PERIOD: Duration = Duration::from_millis(250);

/// The two daemons, and the user's choices.
pub struct Import {
    pub client: Client,
    pub docker: EngineApi,
    images: ImageOptions,
    /// The time limit for tasks to start or to stop.
    timeout: Duration,
    /// Tells this command's helpers from those of another import.
    id: String,
    /// It may have created a helper or their image since the last clean-up.
    has_helpers: Cell<bool>,
}

/// The state of something that the import waits for.
enum Progress<T = ()> {
    Done(T),
    /// Says what is missing, for the error after the time limit.
    Waiting(String),
}

impl Import {
    pub fn new(client: Client, docker: EngineApi, images: ImageOptions, timeout: Duration) -> Self {
        Self { client, docker, images, timeout, id: random_suffix(), has_helpers: Cell::new(false) }
    }

    /// Calls `check` until it is done, fails, or exceeds the time limit.
    async fn until<T>(&self, mut check: impl AsyncFnMut() -> Result<Progress<T>>) -> Result<T> {
        let start = Instant::now();
        loop {
            match Box::pin(check()).await? {
                Progress::Done(found) => return Ok(found),
                Progress::Waiting(missing) => ensure!(
                    start.elapsed() < self.timeout,
                    "after {} (--timeout), {missing}",
                    crate::units::exact(self.timeout)
                ),
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
    }
}

/// Makes the name of a temporary object unique.
fn random_suffix() -> String {
    format!("{:08x}", rand::random::<u32>())
}

/// Returns whether Docker has generated the name of a volume.
fn is_generated(volume: &str) -> bool {
    volume.len() == 64 && volume.bytes().all(|byte| byte.is_ascii_hexdigit())
}

async fn exists(api: &EngineApi, path: &[&str]) -> Result<bool> {
    Ok(find::<IgnoredAny>(api, path).await?.is_some())
}

/// Returns `None` if the daemon lacks the object at `path`.
async fn find<T: DeserializeOwned>(api: &EngineApi, path: &[&str]) -> Result<Option<T>> {
    match api.get(path).json().await {
        Ok(object) => Ok(Some(object)),
        Err(error) if engine_api::is_not_found(&error) => Ok(None),
        Err(error) => Err(error),
    }
}
