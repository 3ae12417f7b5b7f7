//! The gRPC servers of a daemon: one on the managers' port, and one on the node's own socket.
//!
//! Both are returned in a box, so that HTTP/2 is compiled with this crate, which a release optimises for speed. An `async fn`
//! would be compiled with its caller (ADR 0017).

use std::convert::Infallible;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use identity::Credentials;
use identity::listener::{self, Limits, NodeConnections};
use tokio::net::{TcpListener, UnixListener};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::{Error, Server};
use tower::util::BoxCloneService;

/// The HTTP/2 window for each connection: the largest one (RFC 9113, section 6.9.1).
///
/// The unread data of a stalled tunnel or log count against it. With the default, one of them would hold up all calls on its
/// connection, among them heartbeats. The window of each call still bounds the memory.
pub const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;

/// The server pings a silent peer after the interval, and closes the connection if there is no answer within the
/// timeout.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of concurrent requests on one connection.
const MAX_STREAMS: u32 = 4096;

/// Serves other nodes over TLS, and keeps their connections in `open`. After `stop`, it waits for the open requests.
pub fn serve_nodes(
    port: TcpListener,
    credentials: Credentials,
    open: NodeConnections,
    routes: Routes,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), Error>> {
    let incoming = listener::incoming(port, credentials, Limits::default(), open);
    Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .max_concurrent_streams(MAX_STREAMS)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .add_routes(routes)
        .serve_with_incoming_shutdown(incoming, stop.cancelled_owned())
        .boxed()
}

/// Serves the clients on this machine, until the future is dropped.
pub fn serve_local(
    socket: UnixListener,
    service: BoxCloneService<Request<Body>, Response<Body>, Infallible>,
) -> BoxFuture<'static, Result<(), Error>> {
    Server::builder()
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .serve_with_incoming(service, listener::incoming_local(socket))
        .boxed()
}
