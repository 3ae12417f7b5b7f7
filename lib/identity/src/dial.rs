//! Connects to managers.
//!
//! This module reaches and recognises a manager; the caller chooses which one to ask. A manager is recognised by its
//! role and cluster, never by its address.

use std::error::Error as _;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use proto::http2::{CONNECTION_WINDOW_BYTES, MAX_FRAME_BYTES};
use proto::{Connector, Dial, causes, root_cause, with_causes};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::AsyncBufReadExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::coalescing_writer::CoalescingWriter;
use crate::credentials::Credentials;
use crate::{certificate_error, socket, tls};

/// The time limit from resolving the name to the end of the handshake.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Together these limit the time until a silent interruption is noticed.
const PING_INTERVAL: Duration = Duration::from_secs(5);
const PING_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0:?} is not the address of a manager: it must be <host>:<port>")]
    Address(String),
    #[error("cannot find the address of manager {addr}")]
    Resolve { addr: String, source: io::Error },
    #[error("cannot connect to manager {addr}")]
    Connect { addr: String, source: io::Error },
    #[error("manager {addr} did not answer within {CONNECT_TIMEOUT:?}")]
    Timeout { addr: String },
    #[error("cannot recognise {addr} as a manager of this swarm")]
    Handshake { addr: String, source: io::Error },
    #[error("manager {addr} does not let this node in")]
    Refused { addr: String, source: io::Error },
}

/// Returns the reason why a call did not reach its manager, if the error comes from this module.
pub fn reason(status: &tonic::Status) -> Option<&Error> {
    causes(status).find_map(|error| error.downcast_ref())
}

/// Explains to users why a call failed: the reason why it did not reach its manager, or else the answer of the manager.
pub fn explain(status: &tonic::Status) -> String {
    if let Some(reason) = reason(status) {
        return with_causes(reason);
    }
    // A status with a cause was made on this side, and the innermost cause is the most specific.
    status.source().map_or_else(|| status.message().to_owned(), |cause| root_cause(cause).to_string())
}

/// The setting for a channel's HTTP/2 pings, which detect a manager that hangs.
#[derive(Clone, Copy, Debug)]
pub enum Pings {
    On,
    Off,
}

#[derive(Clone)]
pub struct Dialer {
    credentials: Credentials,
    source: Option<Arc<ChooseSource>>,
}

/// Returns the local address for a connection to a target. `None` leaves the choice to the kernel.
type ChooseSource = dyn Fn(SocketAddr) -> Option<IpAddr> + Send + Sync;

impl Dialer {
    pub const fn new(credentials: Credentials) -> Self {
        Self { credentials, source: None }
    }

    pub fn with_source(self, choose: impl Fn(SocketAddr) -> Option<IpAddr> + Send + Sync + 'static) -> Self {
        Self { source: Some(Arc::new(choose)), ..self }
    }

    /// Returns a channel to the manager that answers at `addr` (`host:port`).
    ///
    /// The channel connects at the first call, and again after the connection was lost, each time with the present
    /// credentials. A call that cannot connect fails, and [`reason`] returns the cause.
    pub fn channel(&self, addr: &str) -> Channel {
        self.channel_with(addr, Pings::On)
    }

    fn channel_with(&self, addr: &str, pings: Pings) -> Channel {
        let (dialer, target) = (self.clone(), addr.to_owned());
        let connector = Connector::new(move || {
            let (dialer, addr) = (dialer.clone(), target.clone());
            async move {
                let config = || dialer.credentials.current().client();
                connect_from(dialer.source.as_deref(), &addr, config, tls::manager_name())
                    .await
                    .map(CoalescingWriter::new)
            }
        });
        // The connector refuses an invalid address, so that the first call returns the reason.
        let uri = uri(addr).unwrap_or_else(|_| Uri::from_static("http://unusable.invalid"));
        connector.connect_lazily(&endpoint(uri, pings))
    }
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dialer").field("credentials", &self.credentials).finish_non_exhaustive()
    }
}

impl Dial for Dialer {
    fn channel(&self, addr: &str) -> Channel {
        Self::channel(self, addr)
    }

    fn channel_without_pings(&self, addr: &str) -> Channel {
        self.channel_with(addr, Pings::Off)
    }

    fn source(&self, target: SocketAddr) -> Option<IpAddr> {
        self.source.as_ref()?(target)
    }
}

/// Makes one connection, and waits until the manager has accepted this node. `config` is called once the manager is
/// reached, since that may take seconds in which the swarm may get another root.
pub async fn connect(
    addr: &str,
    config: impl FnOnce() -> Arc<ClientConfig>,
    name: ServerName<'static>,
) -> Result<TlsStream<TcpStream>, Error> {
    connect_from(None, addr, config, name).await
}

async fn connect_from(
    source: Option<&ChooseSource>,
    addr: &str,
    config: impl FnOnce() -> Arc<ClientConfig>,
    name: ServerName<'static>,
) -> Result<TlsStream<TcpStream>, Error> {
    uri(addr)?;
    let unrecognised = |error| Error::Handshake { addr: addr.to_owned(), source: legible(error) };
    let refused = |error| Error::Refused { addr: addr.to_owned(), source: legible(error) };
    let connecting = async {
        let stream = open(source, addr).await?;
        let handshake = TlsConnector::from(config()).connect(name, stream);
        let mut stream = handshake.await.map_err(unrecognised)?;
        accepted(&mut stream).await.map_err(refused)?;
        Ok(stream)
    };
    let timeout = || Error::Timeout { addr: addr.to_owned() };
    tokio::time::timeout(CONNECT_TIMEOUT, connecting).await.map_err(|_| timeout())?
}

/// Waits for the first bytes of the manager. In TLS 1.3 a client considers itself connected before the server has
/// checked its certificate. A manager that accepts the client sends first (RFC 9113, section 3.4). If the client sent
/// first, the reason of a refusal might be lost.
async fn accepted(stream: &mut TlsStream<TcpStream>) -> io::Result<()> {
    match stream.fill_buf().await? {
        [] => Err(io::Error::new(io::ErrorKind::ConnectionAborted, "it has closed the connection")),
        _ => Ok(()),
    }
}

/// Makes an error readable: rustls shows the refusals of custom verifiers in debug form, and times as numbers.
pub(crate) fn legible(error: io::Error) -> io::Error {
    certificate_error(&error).map_or(error, io::Error::other)
}

/// Explains what is wrong with a certificate, if that is why the handshake failed.
pub(crate) fn certificate_error(error: &io::Error) -> Option<String> {
    error.get_ref().and_then(|inner| inner.downcast_ref()).and_then(certificate_error::explain)
}

/// Returns a channel over an existing connection, and ends with it.
pub fn channel_over(addr: &str, stream: TlsStream<TcpStream>, pings: Pings) -> Result<Channel, Error> {
    let mut stream = Some(stream);
    let connector = Connector::new(move || {
        let stream = stream.take().ok_or_else(|| io::Error::from(io::ErrorKind::ConnectionAborted));
        async move { stream.map(CoalescingWriter::new) }
    });
    Ok(connector.connect_lazily(&endpoint(uri(addr)?, pings)))
}

/// The scheme is http, since the connector adds TLS.
fn uri(addr: &str) -> Result<Uri, Error> {
    let unusable = || Error::Address(addr.to_owned());
    let (host, port) = addr.rsplit_once(':').ok_or_else(unusable)?;
    if host.is_empty() || port.parse::<u16>().is_err() {
        return Err(unusable());
    }
    Uri::try_from(format!("http://{addr}")).map_err(|_| unusable())
}

/// The HTTP/2 settings for a connection to a manager.
pub fn endpoint(uri: Uri, pings: Pings) -> Endpoint {
    let endpoint = Endpoint::from(uri)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(MAX_FRAME_BYTES);
    match pings {
        Pings::On => endpoint
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true),
        Pings::Off => endpoint,
    }
}

async fn open(source: Option<&ChooseSource>, addr: &str) -> Result<TcpStream, Error> {
    let resolved = tokio::net::lookup_host(addr).await;
    let resolved = resolved.map_err(|source| Error::Resolve { addr: addr.to_owned(), source })?;
    let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for target in resolved {
        match open_one(source.and_then(|choose| choose(target)), target).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(Error::Connect { addr: addr.to_owned(), source: last })
}

async fn open_one(source: Option<IpAddr>, target: SocketAddr) -> io::Result<TcpStream> {
    let socket = if target.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if let Some(source) = source {
        socket.bind(SocketAddr::new(source, 0))?;
    }

    let stream = socket.connect(target).await?;
    socket::tune(&stream)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_need_a_host_and_a_port() {
        for addr in ["192.168.77.11:2377", "[fd00::1]:2377", "manager.example:2377"] {
            uri(addr).unwrap();
        }
        for addr in ["", "192.168.77.11", ":2377", "192.168.77.11:x", "a b:1", "192.168.77.11:99999"] {
            assert!(matches!(uri(addr), Err(Error::Address(_))), "{addr}");
        }
    }
}
