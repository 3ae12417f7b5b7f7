//! Docker's Engine API. See `docs/engine-api.md`.
//!
//! A request about the swarm becomes calls on the daemon's own socket, so the rules are those of `swarmctl`. All others go to the
//! engine. Nothing is kept here.

mod containers;
mod daemon;
mod error;
mod events;
mod filters;
mod images;
mod logs;
mod networks;
mod nodes;
mod processes;
mod request;
mod response;
mod router;
mod services;
mod swarm;
mod system;
mod tasks;
mod version;
mod volumes;

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use engine::local::Local;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::UnixListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use daemon::Daemon;

const MAX_CONNECTIONS: usize = 4096;
/// A registry login in a header may have a token of several kilobytes.
const MAX_HEAD_BYTES: usize = 64 << 10;
/// It includes the time between two requests, and is longer than clients keep an idle connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(300);
/// The pause after a connection could not be accepted, for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Answers until `stop`. `daemon` is the socket that `swarmctl` uses.
pub async fn serve(listener: UnixListener, daemon: PathBuf, local: Local, stop: CancellationToken) {
    let (daemon, mut connections) = (Daemon::new(daemon), JoinSet::new());
    let mut server = http1::Builder::new();
    server
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES)
        .title_case_headers(true);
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
        let (daemon, local) = (daemon.clone(), local.clone());
        let service = service_fn(move |request| {
            let (daemon, local) = (daemon.clone(), local.clone());
            Box::pin(async move { Ok::<_, Infallible>(router::answer(&daemon, &local, request).await) })
        });
        connections.spawn(server.serve_connection(TokioIo::new(stream), service));
    }
}
