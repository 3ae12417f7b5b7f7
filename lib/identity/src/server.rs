//! The gRPC servers of a daemon: one on the managers' port, and one on the node's own socket.

use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::time::Duration;

use compile_once::compile_once;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use http::{Request, Response};
use proto::http2::{CONNECTION_WINDOW_BYTES, MAX_FRAME_BYTES};
use tokio::net::{TcpListener, UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::{Error, Server};
use tower::util::BoxCloneService;

use crate::listener::{self, Io, Limits, NodeConnections};
use crate::peer_port::PeerPort;
use crate::{Connection, Credentials, Peer};

/// The server pings a silent peer after the interval, and closes the connection if there is no answer within the
/// timeout. Even in a swarm of 10,000 nodes, a node's next heartbeat comes before the ping is due.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(11);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of concurrent requests on one connection.
const MAX_STREAMS: u32 = 4096;

type Service = BoxCloneService<Request<Body>, Response<Body>, Infallible>;

/// Serves other nodes over TLS, and keeps their connections in `open`. After `stop`, it waits for the open requests.
/// Connections for peer streams go to `peers`.
#[compile_once]
pub async fn serve_nodes(
    port: TcpListener,
    credentials: Credentials,
    open: NodeConnections,
    peers: PeerPort,
    routes: Routes,
    stop: CancellationToken,
) -> Result<(), Error> {
    let server = Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .max_concurrent_streams(MAX_STREAMS);
    let incoming = listener::incoming(port, credentials, Limits::default(), open)
        .try_filter_map(move |io| ready(Ok(peers.divert(io))));
    serve(server, incoming.boxed(), Service::new(routes.prepare()), stop).await
}

/// Serves the clients on this machine, until the future is dropped.
#[compile_once]
pub async fn serve_local(socket: UnixListener, service: Service) -> Result<(), Error> {
    let never = CancellationToken::new();
    serve(Server::builder(), listener::incoming_local(socket).boxed(), service, never).await
}

/// Serves one client, as an anonymous one. It does not return when the client has gone.
#[compile_once]
pub async fn serve_connection(stream: UnixStream, service: Service) -> Result<(), Error> {
    let io = Io::new(Box::new(stream), Connection::new(Peer::Anonymous, None));
    let incoming = stream::once(ready(Ok(io))).chain(stream::pending());
    serve(Server::builder(), incoming.boxed(), service, CancellationToken::new()).await
}

/// All servers have the same types, so that HTTP/2 is compiled once (ADR 0017).
async fn serve(
    server: Server,
    incoming: BoxStream<'static, io::Result<Io>>,
    service: Service,
    stop: CancellationToken,
) -> Result<(), Error> {
    server
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(MAX_FRAME_BYTES)
        .serve_with_incoming_shutdown(service, incoming, stop.cancelled_owned())
        .await
}
