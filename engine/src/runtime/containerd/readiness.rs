//! Waits for the first answer of containerd, which can take minutes on a slow machine with many containers.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::Error;
use crate::containerd::{Client, failed};
use crate::runtime::supervisor::Supervisor;

const POLL: Duration = Duration::from_millis(20);
/// The time between two messages about the wait.
const NOTICE: Duration = Duration::from_secs(10);
/// The time within which the operator's containerd must answer. Nothing tells whether it is alive.
const TIMEOUT: Duration = Duration::from_secs(30);
/// A containerd that has ended so often before its first answer cannot start.
const MAX_ENDS: u32 = 3;

/// Returns containerd's version. With a `supervisor`, it waits as long as containerd is alive.
pub(super) async fn wait_for_answer(
    client: &Client,
    supervisor: Option<&Supervisor>,
) -> Result<String, Error> {
    let start = Instant::now();
    let is_hopeless =
        || supervisor.map_or(start.elapsed() > TIMEOUT, |supervisor| supervisor.ends() >= MAX_ENDS);
    let asking = async {
        loop {
            match client.version().version(()).await.map_err(failed("report its version")) {
                Ok(answer) => return Ok(answer.into_inner().version),
                Err(error) if is_hopeless() => return Err(error),
                Err(_) => sleep(POLL).await,
            }
        }
    };
    tokio::select! {
        version = asking => version,
        never = log_wait(start) => match never {},
    }
}

async fn log_wait(start: Instant) -> Infallible {
    loop {
        sleep(NOTICE).await;
        tracing::info!(seconds = start.elapsed().as_secs(), "swarmd still waits for containerd");
    }
}
