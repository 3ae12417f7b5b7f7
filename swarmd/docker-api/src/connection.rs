//! Serves one connection, until it ends or an answer takes it over.
//!
//! A client may close its sending direction and still wait for the answer. So a request is cancelled only when the client has
//! closed both.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use engine::Engine;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::Interest;
use tokio::net::UnixStream;
use tokio::sync::mpsc;

use crate::daemon::Daemon;
use crate::processes::hijack::Hijack;
use crate::router;

/// A registry login in a header may have a token of several kilobytes.
const MAX_HEAD_BYTES: usize = 64 << 10;
/// It includes the time between two requests, and is longer than clients keep an idle connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(300);

/// A tunnel has no `daemon`.
pub async fn serve(stream: UnixStream, daemon: Option<Daemon>, engine: Engine) -> io::Result<()> {
    let duplicate = UnixStream::from_std(stream.as_fd().try_clone_to_owned()?.into())?;
    let (hijacks, mut hijacked) = mpsc::channel(1);
    let service = service_fn(move |request| {
        let (daemon, engine, hijacks) = (daemon.clone(), engine.clone(), hijacks.clone());
        Box::pin(async move {
            let mut response = router::answer(daemon.as_ref(), &engine, request).await;
            if let Some(hijack) = Hijack::take(&mut response)
                && hijacks.send(hijack).await.is_ok()
            {
                pending::<()>().await;
            }
            Ok::<_, Infallible>(response)
        })
    });
    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES)
        .title_case_headers(true)
        .half_close(true)
        .serve_connection(TokioIo::new(stream), service);
    let hijack = tokio::select! {
        biased;
        served = &mut connection => return served.map_err(io::Error::other),
        Some(hijack) = hijacked.recv() => hijack,
        () = hung_up(&duplicate) => return Ok(()),
    };
    let http1::Parts { io, read_buf, .. } = connection.into_parts();
    hijack.serve(io.into_inner(), read_buf, hung_up(&duplicate)).await
}

/// Returns when the client has closed both directions. A read cannot tell that from the end of its input.
///
/// `socket` must be a duplicate, since its readiness is cleared.
async fn hung_up(socket: &UnixStream) {
    while socket.ready(Interest::WRITABLE).await.is_ok_and(|ready| !ready.is_write_closed()) {
        let _ = socket.try_io(Interest::WRITABLE, || io::Result::<()>::Err(io::ErrorKind::WouldBlock.into()));
    }
}
