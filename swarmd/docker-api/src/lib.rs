//! Serves Docker's Engine API. See `docs/reference/docker-api.md`.
//!
//! `routes` is the table of all endpoints, and the place to start reading. Each row names a handler in the module of its object:
//!
//! ```text
//! POST "/services/create"              → services::create   calls the control API, as swarmctl does
//! POST "/containers/{name}/start"      → lifecycle::start   calls the engine
//! GET  "/containers/{name}/top" tunnel → processes::top     calls the engine, or the task's node through a tunnel
//! ```
//!
//! Because requests about the swarm become the calls of `swarmctl`, both clients meet the same rules. `docker-json` converts between
//! the swarm's objects and JSON.
//!
//! Invariant: this crate keeps no state between requests.

mod architecture;
mod connection;
mod containers;
mod daemon;
mod data;
mod error;
mod events;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod images;
mod logs;
mod networks;
mod nodes;
mod older_versions;
mod processes;
mod request;
mod response;
mod router;
mod routes;
mod services;
mod swarm;
mod system;
mod task_audit;
mod tasks;
mod tunnel;
mod version;
mod volumes;

use std::time::Duration;

use engine::Engine;
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

pub use daemon::Daemon;

const MAX_CONNECTIONS: usize = 4096;
/// The pause after a connection could not be accepted, for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Returns the daemon as the client of a connection calls it.
pub type DaemonFor = Box<dyn Fn(&UnixStream) -> Daemon + Send + Sync>;

/// Answers until `stop`.
pub async fn serve(listener: UnixListener, daemon: DaemonFor, engine: Engine, stop: CancellationToken) {
    accept(listener, Some(daemon), engine, stop).await;
}

/// Answers the requests that managers may make through a tunnel, until `stop`. See `docs/internals/node-requests.md`.
pub async fn serve_tunnels(listener: UnixListener, engine: Engine, stop: CancellationToken) {
    accept(listener, None, engine, stop).await;
}

async fn accept(listener: UnixListener, daemon: Option<DaemonFor>, engine: Engine, stop: CancellationToken) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => return connections.shutdown().await,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => accepted,
        };
        let Ok((stream, _)) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let daemon = daemon.as_ref().map(|daemon_for| daemon_for(&stream));
        connections.spawn(connection::serve(stream, daemon, engine.clone()));
    }
}
