//! Opens connections to tasks.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::error::Error;
use super::task_tls::TlsPeer;
use super::upload::RequestBody;

/// It allows for two lost SYNs.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(3500);

/// The silence after which the task's node counts as dead.
const DEAD_NODE_TIMEOUT: Duration = Duration::from_secs(5);
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(3)).with_interval(Duration::from_secs(1));

/// Browsers keep about 180 cookies for a domain, and one response may set them all.
const MAX_RESPONSE_HEADERS: usize = 500;
const MAX_RESPONSE_HEAD_BYTES: u32 = 400 << 10;

/// The kind of connection that a request needs. Only requests with equal profiles share a connection.
#[derive(Clone, PartialEq)]
pub struct Profile {
    pub port: u16,
    pub is_http2: bool,
    /// The task may pause its reading, which the kernel's timeout would take for a dead node.
    pub is_streaming: bool,
    pub proxy_header: Option<Arc<[u8]>>,
    pub tls: Option<Arc<TlsPeer>>,
}

pub enum Sender {
    Http1(http1::SendRequest<RequestBody>),
    Http2(http2::SendRequest<RequestBody>),
}

/// Connects, and sends `preface`, which may be empty.
pub async fn tcp(address: SocketAddr, preface: &[u8]) -> io::Result<TcpStream> {
    let mut stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;

    let socket = SockRef::from(&stream);
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(&KEEPALIVE)?;

    stream.write_all(preface).await?;
    Ok(stream)
}

pub async fn http(address: IpAddr, profile: &Profile) -> Result<Sender, Error> {
    let preface = profile.proxy_header.as_deref().unwrap_or_default();
    let stream = tcp(SocketAddr::new(address, profile.port), preface).await.map_err(Error::Connect)?;
    // HTTP/2 has its own flow control, so its tasks always read.
    if profile.is_http2 || !profile.is_streaming {
        SockRef::from(&stream).set_tcp_user_timeout(Some(DEAD_NODE_TIMEOUT)).map_err(Error::Connect)?;
    }

    let sender = match &profile.tls {
        None => Sender::new(stream, profile).await,
        Some(peer) => {
            let stream = Box::pin(peer.handshake(stream, profile.is_http2)).await.map_err(Error::TaskTls)?;
            Sender::new(Box::new(stream), profile).await
        }
    };
    sender.map_err(|error| Error::Connect(io::Error::other(error)))
}

impl Sender {
    #[expect(
        clippy::disallowed_methods,
        reason = "the task ends when its sender and its response are dropped"
    )]
    async fn new(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        profile: &Profile,
    ) -> hyper::Result<Self> {
        let stream = TokioIo::new(stream);

        if profile.is_http2 {
            let (sender, connection) = http2::Builder::new(TokioExecutor::new())
                .max_header_list_size(MAX_RESPONSE_HEAD_BYTES)
                .handshake(stream)
                .await?;
            tokio::spawn(connection);
            return Ok(Self::Http2(sender));
        }

        let (sender, connection) = http1::Builder::new()
            .title_case_headers(true)
            .max_headers(MAX_RESPONSE_HEADERS)
            .max_header_size(MAX_RESPONSE_HEAD_BYTES as usize)
            .handshake(stream)
            .await?;
        tokio::spawn(connection.with_upgrades());
        Ok(Self::Http1(sender))
    }

    pub async fn ready(&mut self) -> hyper::Result<()> {
        match self {
            Self::Http1(sender) => sender.ready().await,
            Self::Http2(sender) => sender.ready().await,
        }
    }
}
