//! Accepts connections for [`server`](crate::server), and identifies the peer of each.
//!
//! This module decides which peers pass the handshake; each request is authorised separately. Handshakes run side by
//! side in tasks that end with the stream. Their time and number are limited. When there are too many, the oldest one
//! of the address with the most is aborted: a handshake takes milliseconds, so the oldest one is probably of a client
//! that sends nothing. The same rule applies to connections of clients without a certificate. Connections of nodes with
//! a valid certificate do not count for either limit.
//!
//! If the handshakes come from many addresses, the swarm is probably reconnecting. Newcomers then wait in the kernel's queue,
//! so that the handshakes in progress can finish.

mod fair_queue;
mod lease;
mod node_connections;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{self, Stream};
use proto::ByteStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use tonic::transport::server::Connected;

use crate::certificate::Subject;
use crate::coalescing_writer::CoalescingWriter;
use crate::credentials::Credentials;
use crate::dial;
use crate::peer::{Connection, Peer};
use crate::{socket, tls};
pub use fair_queue::{FairQueue, MayEnd, address_group};
use lease::{Lease, Leases};
use node_connections::NodeConnection;
pub use node_connections::NodeConnections;

/// The pause after an error, such as a lack of file descriptors or memory. Accepting again at once would only waste
/// CPU time.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// While the handshakes of many machines fill all places, a newcomer displaces one only if none has ended for this long.
const CROWDED_PAUSE: Duration = Duration::from_millis(10);
/// The shortest time between two warnings about refused certificates.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The time limit of a handshake.
    pub handshake_timeout: Duration,
    /// The largest number of handshakes at a time.
    pub max_handshakes: usize,
    /// The time limit of a connection without a certificate. Joining takes seconds.
    pub anonymous_time: Duration,
    /// The largest number of connections without a certificate.
    pub max_anonymous: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            handshake_timeout: Duration::from_secs(10),
            max_handshakes: 512,
            anonymous_time: Duration::from_secs(60),
            max_anonymous: 512,
        }
    }
}

/// Returns the connections of other nodes, over TLS. The stream never ends, and never returns an error.
pub fn incoming(
    listener: TcpListener,
    credentials: Credentials,
    limits: Limits,
    open: NodeConnections,
) -> impl Stream<Item = io::Result<Io>> + Send {
    let (handshakes, order) = (JoinSet::new(), FairQueue::new(limits.max_handshakes));
    let leases = Leases::new(limits.anonymous_time, limits.max_anonymous);
    let accepting =
        Acceptor { listener, credentials, limits, handshakes, order, leases, open, last_warning: None };
    stream::unfold(accepting, |mut accepting| async move {
        let io = accepting.next().await;
        Some((Ok(io), accepting))
    })
}

/// Returns the connections of local processes. The mode of the socket decides which users may connect.
pub fn incoming_local(listener: UnixListener) -> impl Stream<Item = io::Result<Io>> + Send {
    stream::unfold(listener, |listener| async move {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    let mut connection = Connection::new(Peer::Local, None);
                    if let Ok(client) = stream.peer_cred() {
                        (connection.pid, connection.uid) = (client.pid(), Some(client.uid()));
                    }
                    return Some((Ok(Io::new(Box::new(stream), connection)), listener));
                }
                Err(error) => pause(&error).await,
            }
        }
    })
}

struct Acceptor {
    listener: TcpListener,
    credentials: Credentials,
    limits: Limits,
    handshakes: JoinSet<Result<Io, FailedHandshake>>,
    /// The handshakes in progress. Some of them may have ended.
    order: FairQueue<AbortHandle>,
    leases: Leases,
    open: NodeConnections,
    /// The time of the last warning about a refused certificate.
    last_warning: Option<Instant>,
}

/// A handshake that has failed.
struct FailedHandshake {
    remote: SocketAddr,
    error: io::Error,
}

impl Acceptor {
    async fn next(&mut self) -> Io {
        loop {
            let is_crowded = self.order.is_crowded();
            tokio::select! {
                Some(ended) = self.handshakes.join_next() => match ended {
                    Ok(Ok(mut io)) => {
                        match &io.connection.peer {
                            _ if io.is_peer_stream => {}
                            Peer::Anonymous => io.lease = Some(self.leases.grant(io.address())),
                            Peer::Node { id, .. } => io.node = Some(self.open.add(id)),
                            Peer::Local => {}
                        }
                        return io;
                    }
                    Ok(Err(error)) => self.note(&error),
                    Err(error) => tracing::debug!(%error, "gave up a handshake"),
                },
                accepted = accept(&self.listener, is_crowded) => match accepted {
                    Ok((stream, remote)) => self.begin(stream, remote),
                    Err(error) => pause(&error).await,
                },
            }
        }
    }

    /// Logs a failed handshake. If the certificate is from another swarm or a clock is wrong, users should know, but
    /// not for each attempt.
    fn note(&mut self, refused: &FailedHandshake) {
        let FailedHandshake { remote, error } = refused;
        let reason_to_warn = dial::certificate_error(error);
        let is_news =
            reason_to_warn.is_some() && self.last_warning.is_none_or(|at| at.elapsed() > WARNING_INTERVAL);
        let reason = reason_to_warn.unwrap_or_else(|| error.to_string());
        if is_news {
            self.last_warning = Some(Instant::now());
            tracing::warn!("a connection from {remote} has failed: {reason}");
        } else {
            tracing::debug!(%remote, reason, "refused a connection");
        }
    }

    fn begin(&mut self, stream: TcpStream, remote: SocketAddr) {
        let acceptor = TlsAcceptor::from(self.credentials.current().server());
        let limit = self.limits.handshake_timeout;
        let handshake = async move {
            let result = tokio::time::timeout(limit, perform_handshake(acceptor, stream, remote)).await;
            let result = result.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
            result.map_err(|error| FailedHandshake { remote, error })
        };
        let handshake = self.handshakes.spawn(handshake);
        if let Some(out) = self.order.push(remote.ip(), handshake) {
            out.abort();
        }
    }
}

impl MayEnd for AbortHandle {
    fn has_ended(&self) -> bool {
        self.is_finished()
    }
}

async fn accept(listener: &TcpListener, is_crowded: bool) -> io::Result<(TcpStream, SocketAddr)> {
    if is_crowded {
        tokio::time::sleep(CROWDED_PAUSE).await;
    }
    // Each newcomer waits for the work that is ready, so a busy manager admits nodes only as fast as it can serve them.
    tokio::task::yield_now().await;
    listener.accept().await
}

async fn perform_handshake(acceptor: TlsAcceptor, stream: TcpStream, remote: SocketAddr) -> io::Result<Io> {
    socket::tune(&stream)?;
    let stream = acceptor.accept(stream).await?;

    let (tcp, session) = stream.get_ref();
    let is_peer_stream = session.alpn_protocol() == Some(tls::PEER_STREAM);
    if is_peer_stream {
        socket::allow_stalls(tcp)?;
    }

    let peer = match session.peer_certificates() {
        Some([certificate, ..]) => Subject::of(certificate).map_err(io::Error::other)?.into(),
        _ => Peer::Anonymous,
    };
    let connection = Connection::new(peer, Some(remote));
    Ok(Io { is_peer_stream, ..Io::new(Box::new(stream), connection) })
}

async fn pause(error: &io::Error) {
    tracing::warn!(%error, "cannot accept a connection");
    tokio::time::sleep(ACCEPT_PAUSE).await;
}

/// A byte stream with the identity of its peer.
pub struct Io {
    stream: CoalescingWriter<Box<dyn ByteStream>>,
    connection: Connection,
    /// The time limit of a connection without a certificate.
    lease: Option<Lease>,
    /// The entry of a node, which may be removed from the swarm.
    node: Option<NodeConnection>,
    /// The client has asked for a peer stream instead of HTTP/2.
    is_peer_stream: bool,
}

impl Io {
    pub(crate) fn new(stream: Box<dyn ByteStream>, connection: Connection) -> Self {
        Self {
            stream: CoalescingWriter::new(stream),
            connection,
            lease: None,
            node: None,
            is_peer_stream: false,
        }
    }

    pub(crate) const fn is_peer_stream(&self) -> bool {
        self.is_peer_stream
    }

    /// Returns the bare stream of a connection to which nothing was written.
    pub(crate) fn into_stream(self) -> Box<dyn ByteStream> {
        self.stream.into_inner()
    }

    pub const fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Returns the address of the other side, or the unspecified one for a local process.
    fn address(&self) -> IpAddr {
        self.connection.remote.map_or(std::net::Ipv4Addr::UNSPECIFIED.into(), |remote| remote.ip())
    }
}

impl Connected for Io {
    type ConnectInfo = Connection;

    fn connect_info(&self) -> Connection {
        self.connection.clone()
    }
}

impl AsyncRead for Io {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let is_timed = !self.connection.is_kept_open();
        if let Some(lease) = &mut self.lease
            && lease.has_ended(is_timed, cx)
        {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        if let Some(node) = &mut self.node
            && Pin::new(node).poll(cx).is_ready()
        {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Io {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
