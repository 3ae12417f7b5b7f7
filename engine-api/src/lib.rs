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
use std::future::pending;
use std::path::PathBuf;
use std::time::Duration;

use engine::local::Local;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use daemon::Daemon;
use processes::hijack::Hijack;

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
        connections.spawn(serve_connection(server.clone(), stream, daemon.clone(), local.clone()));
    }
}

/// Answers requests until the connection ends or an answer takes it over.
async fn serve_connection(server: http1::Builder, stream: UnixStream, daemon: Daemon, local: Local) {
    let (hijacks, mut hijacked) = mpsc::channel(1);
    let service = service_fn(move |request| {
        let (daemon, local, hijacks) = (daemon.clone(), local.clone(), hijacks.clone());
        Box::pin(async move {
            let mut response = router::answer(&daemon, &local, request).await;
            if let Some(hijack) = Hijack::take(&mut response)
                && hijacks.send(hijack).await.is_ok()
            {
                pending::<()>().await;
            }
            Ok::<_, Infallible>(response)
        })
    });
    let mut connection = server.serve_connection(TokioIo::new(stream), service);
    let hijack = tokio::select! {
        biased;
        Some(hijack) = hijacked.recv() => hijack,
        _ = &mut connection => return,
    };
    let http1::Parts { io, read_buf, .. } = connection.into_parts();
    if let Err(error) = hijack.serve(io.into_inner(), read_buf).await {
        tracing::debug!(%error, "an attached client did not leave in order");
    }
}
