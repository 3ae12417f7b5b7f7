//! Accepts connections. Anybody can connect, so they are limited in number, size and time.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use http::StatusCode;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use identity::NodeIdentity;
use identity::listener::FairQueue;
use proto::ByteStream;
use proto::model::Dashboard;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tonic::body::Body;

use crate::{Site, router, terminal};

const MAX_CONNECTIONS: usize = 256;
const MAX_REQUEST_BYTES: usize = 32 << 10;
/// For a handshake, and for the head of each request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Ends the stream of a browser that has stalled or vanished. Any other connects again. A terminal has pings instead.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(30 * 60);
/// The pause after a connection could not be accepted, for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The first byte of a TLS handshake (RFC 8446, section 5.1).
const HANDSHAKE: u8 = 22;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "the dashboard cannot listen on {0}: {1}; free the port, or choose another with \"swarmctl dashboard --listen\""
    )]
    Listen(SocketAddr, io::Error),
    #[error("the dashboard cannot use --cert and --key: {0}")]
    Certificate(String),
}

pub struct Server {
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
    fingerprint: String,
}

impl Server {
    pub async fn bind(settings: &Dashboard, identity: &NodeIdentity) -> Result<Self, Error> {
        let tls = settings.uses_tls().then(|| identity::tls::web_server(identity, settings.tls_pem.expose()));
        let (config, fingerprint) = tls.transpose().map_err(Error::Certificate)?.unzip();
        let listener = TcpListener::bind(settings.listen)
            .await
            .map_err(|error| Error::Listen(settings.listen, error))?;
        Ok(Self {
            listener,
            tls: config.map(TlsAcceptor::from),
            fingerprint: fingerprint.unwrap_or_default(),
        })
    }

    /// The SHA-256 of the certificate. Empty without TLS.
    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }

    /// Serves until the future is dropped, which closes all connections.
    pub async fn serve(self, site: Site) {
        let (mut connections, mut order) = (JoinSet::new(), FairQueue::new(MAX_CONNECTIONS));
        loop {
            let accepted = tokio::select! {
                Some(_) = connections.join_next() => continue,
                accepted = self.listener.accept() => accepted,
            };
            let Ok((stream, remote)) = accepted else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let connection =
                connections.spawn(serve_connection(stream, remote, self.tls.clone(), site.clone()));
            if let Some(displaced) = order.push(remote.ip(), connection) {
                displaced.abort();
            }
        }
    }
}

async fn serve_connection(stream: TcpStream, remote: SocketAddr, tls: Option<TlsAcceptor>, site: Site) {
    let Ok(Ok(stream)) = timeout(IDLE_TIMEOUT, handshake(stream, tls)).await else { return };

    let is_upgraded = AtomicBool::new(false);
    let service = service_fn(|request: http::Request<Incoming>| {
        let answer = router::answer(site.clone(), remote, request.map(Body::new)).inspect(|response| {
            is_upgraded.store(response.status() == StatusCode::SWITCHING_PROTOCOLS, Ordering::Relaxed);
        });
        answer.map(Ok::<_, Infallible>).boxed()
    });
    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(MAX_REQUEST_BYTES)
        .serve_connection(TokioIo::new(stream), service);

    match timeout(CONNECTION_LIFETIME, &mut connection).await {
        Ok(Ok(())) if is_upgraded.load(Ordering::Relaxed) => {
            let http1::Parts { io, read_buf, .. } = connection.into_parts();
            Box::pin(terminal::serve(site.clone(), remote, io.into_inner(), read_buf.into())).await;
        }
        Ok(_) => {}
        Err(_elapsed) => {
            Pin::new(&mut connection).graceful_shutdown();
            let _ = timeout(IDLE_TIMEOUT, connection).await;
        }
    }
}

async fn handshake(mut stream: TcpStream, tls: Option<TlsAcceptor>) -> io::Result<Box<dyn ByteStream>> {
    stream.set_nodelay(true)?;
    let Some(tls) = tls else { return Ok(Box::new(stream)) };
    let mut first = [0];
    stream.peek(&mut first).await?;
    if first == [HANDSHAKE] {
        return Ok(Box::new(tls.accept(stream).await?));
    }
    stream
        .write_all(b"HTTP/1.0 400 Bad Request\r\n\r\nThe dashboard's address begins with https://\n")
        .await?;
    stream.shutdown().await?;
    // Closing with unread input would reset the connection before the browser has read the answer.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    Err(io::ErrorKind::InvalidData.into())
}
