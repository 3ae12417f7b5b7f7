//! Speaks TLS and HTTP with one client, until it leaves, its watchdog fires or the server retires.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::server::ResolvesServerCert;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;

use super::admission::Ticket;
use super::connection::{Connection, Exchange};
use super::error::Error;
use super::escaping::{Escaping, Scanner};
use super::headers::MAX_HEAD_BYTES;
use super::hello::{Hello, server_name};
use super::proxy_protocol::{self, Endpoints};
use super::shared::Shared;
use super::{passthrough, request};

/// The time for the PROXY header, the TLS handshake and the head of the first request.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Closing an idle connection races with its next request. So a busy client first gets the time to see
/// `Connection: close`.
const RETIREMENT_DELAY: Duration = Duration::from_secs(5);
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(1);

const MAX_STREAMS: u32 = 128;

/// hyper refuses a larger head by itself. A smaller one that is too large gets as far as its route's access log.
const MAX_READ_HEAD_BYTES: u32 = 2 * MAX_HEAD_BYTES;

pub fn tls_acceptor(certificates: Arc<dyn ResolvesServerCert>) -> TlsAcceptor {
    let mut tls = ServerConfig::builder_with_provider(ring::default_provider().into())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_no_client_auth()
        .with_cert_resolver(certificates);
    tls.alpn_protocols = vec![b"h2".into(), b"http/1.1".into(), b"http/1.0".into()];
    tls.ticketer = ring::Ticketer::new().unwrap_or(tls.ticketer);
    Arc::new(tls).into()
}

pub async fn serve(
    shared: Arc<Shared>,
    stream: std::net::TcpStream,
    peer: SocketAddr,
    ticket: Ticket,
    has_tls: bool,
) {
    // This registers the socket with the current thread.
    let Ok(mut stream) = TcpStream::from_std(stream) else { return };

    let deadline = Instant::now() + FIRST_REQUEST_TIMEOUT;
    let Some((ticket, endpoints)) = identify(&shared, &mut stream, peer, ticket, deadline).await else {
        return;
    };

    let connection = Connection::new(shared, ticket, endpoints, has_tls, deadline);
    if !has_tls {
        return serve_http(&connection, stream).await;
    }

    if let Err(error) = serve_tls(&connection, stream, deadline).await {
        let Connection { shared, client, .. } = &*connection;
        shared.errors.record(format_args!("client {}", client.address), &Error::Handshake(error));
    }
}

/// Finds the client, which is the peer unless a load balancer names another. `None` closes the connection.
async fn identify(
    shared: &Shared,
    stream: &mut TcpStream,
    peer: SocketAddr,
    ticket: Ticket,
    deadline: Instant,
) -> Option<(Ticket, Endpoints)> {
    if shared.balancers.contains(ticket.address) {
        match before(deadline, proxy_protocol::read(stream)).await {
            Ok(Some(endpoints)) => return Some((ticket.transfer(endpoints.client())?, endpoints)),
            Ok(None) => {}
            Err(error) => {
                shared.errors.record(format_args!("balancer {}", ticket.address), &Error::ProxyHeader(error));
                return None;
            }
        }
    }

    Some((ticket, Endpoints::new(peer, stream.local_addr().ok()?)))
}

async fn before<T>(deadline: Instant, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout_at(deadline, step).await?
}

/// Fails only during the handshake.
async fn serve_tls(connection: &Arc<Connection>, mut stream: TcpStream, deadline: Instant) -> io::Result<()> {
    let shared = &connection.shared;
    let hello = before(deadline, Box::pin(Hello::read(&mut stream))).await?;

    let relayed = shared.table.passthrough(server_name(&hello.accepted.client_hello()));
    if let Some(target) = relayed {
        Box::pin(passthrough::relay(connection, &target, stream, hello)).await;
        return Ok(());
    }

    let stream = Box::new(before(deadline, Box::pin(hello.answer(stream, &shared.tls))).await?);
    serve_http(connection, stream).await;
    Ok(())
}

async fn serve_http(
    connection: &Arc<Connection>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .max_buf_size(MAX_READ_HEAD_BYTES as usize)
        .header_read_timeout(None)
        .title_case_headers(true);
    builder.http2().max_header_list_size(MAX_READ_HEAD_BYTES).max_concurrent_streams(MAX_STREAMS);

    let scanner = Arc::<Scanner>::default();
    let stream = Escaping::new(stream, scanner.clone());
    let service = service_fn(|request| {
        scanner.follow(&request);
        let exchange = Exchange::begin(connection.clone());
        // hyper and tokio move this future several times, and it takes kilobytes.
        Box::pin(async move { Ok::<_, Infallible>(request::handle(exchange, request).await) })
    });
    let mut http = pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));

    let retired = async {
        connection.shared.retiring.child_token().cancelled().await;
        sleep(RETIREMENT_DELAY).await;
    };
    tokio::select! {
        biased;
        result = &mut http => return report(connection, result),
        () = scanner.spent.cancelled() => {}
        () = connection.watchdog() => {}
        () = retired => {}
    }

    // Open requests may finish, as long as they make progress.
    http.as_mut().graceful_shutdown();
    tokio::select! {
        _ = &mut http => {}
        () = connection.watchdog() => drop(timeout(GOODBYE_TIMEOUT, http).await),
    }
}

/// hyper has answered a request that it cannot read, and nobody knows its route.
fn report(connection: &Connection, result: Result<(), Box<dyn std::error::Error + Send + Sync>>) {
    if let Some(error) = result.err().and_then(|error| error.downcast::<hyper::Error>().ok())
        && error.is_parse()
    {
        let Connection { shared, client, .. } = connection;
        shared.errors.record(format_args!("client {}", client.address), &Error::Request(*error));
    }
}
