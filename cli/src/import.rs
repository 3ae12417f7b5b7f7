//! Moves the services of a Docker swarm into this one, on the same machines. See `docs/internals/import.md`.
//!
//! Both swarms serve Docker's API, so one `snapshot` reads either. `plan` groups Docker's services into *steps*, `verdict` asks
//! the managers about each, and `step` carries one out.
//!
//! Invariant: nothing of Docker's is deleted, and a step that fails starts Docker's services again.

pub mod compose_file;
mod docker_service;
mod helper;
pub mod machines;
pub mod plan;
pub mod resources;
mod secrets;
pub mod snapshot;
pub mod step;
pub mod verdict;
mod volumes;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::client::Client;
use crate::client::engine_api::EngineApi;
use crate::command::service::image::ImageOptions;

const POLL_PERIOD: Duration = Duration::from_millis(250);

/// The two swarms, and the user's choices.
pub struct Import {
    pub client: Client,
    pub docker: EngineApi,
    pub images: ImageOptions,
    /// The time limit for tasks to start or to stop.
    pub timeout: Duration,
}

impl Import {
    /// Removes the temporary services and images from both swarms.
    pub async fn clean_up(&self) -> Result<()> {
        helper::remove_all(self).await
    }

    /// Calls `check` until it names nothing that is missing.
    async fn until<T>(&self, mut check: impl AsyncFnMut() -> Result<Result<T, String>>) -> Result<T> {
        let start = Instant::now();
        loop {
            match Box::pin(check()).await? {
                Ok(found) => return Ok(found),
                Err(missing) => ensure!(
                    start.elapsed() < self.timeout,
                    "after {} (--timeout), {missing}",
                    crate::units::exact(self.timeout)
                ),
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
    }
}

/// Empty if the value is no text.
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Empty if the value is no list.
fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Changes each item of the list at `pointer`, if there is one.
fn each_mut(value: &mut Value, pointer: &str, change: impl FnMut(&mut Value)) {
    value.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten().for_each(change);
}
