//! Connects to the daemon's own socket.

use std::io;
use std::path::PathBuf;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tower::Service;

/// tonic needs a URI, which the connector ignores.
const URI: &str = "http://swarmd.local";

type Connecting = BoxFuture<'static, io::Result<TokioIo<UnixStream>>>;

pub async fn connect(socket: PathBuf) -> Result<Channel, Error> {
    Endpoint::from_static(URI).connect_with_connector(connector(socket)).await
}

/// Connects at the first call, and again whenever the connection breaks.
pub fn connect_lazily(socket: PathBuf) -> Channel {
    Endpoint::from_static(URI).connect_with_connector_lazy(connector(socket))
}

fn connector(
    socket: PathBuf,
) -> impl Service<Uri, Response = TokioIo<UnixStream>, Error = io::Error, Future = Connecting> {
    tower::service_fn(move |_| {
        UnixStream::connect(socket.clone()).map(|stream| stream.map(TokioIo::new)).boxed()
    })
}
