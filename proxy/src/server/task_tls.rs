//! Speaks TLS to the tasks of a route with `task-tls`.
//!
//! Invariant: a route whose CAs are missing sends nothing to its tasks.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use proto::model::{TaskRoots, TaskTls};
use proto::route::Routing;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::trust;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The TLS client of one route.
pub struct TlsClient {
    connector: io::Result<TlsConnector>,
    /// `None` stands for the host of each request.
    name: Option<String>,
}

/// A name that a task must prove to a route's client.
pub struct TlsPeer {
    client: Arc<TlsClient>,
    name: ServerName<'static>,
}

impl TlsClient {
    pub fn new(tls: &TaskTls, routing: &Routing) -> Arc<Self> {
        let config = match &tls.roots {
            TaskRoots::System => trust::system(),
            TaskRoots::File(kind, name) => trust::only(routing.file(*kind, name).unwrap_or_default()),
            TaskRoots::Insecure => Ok(trust::anybody()),
        };
        Arc::new(Self { connector: config.map(|config| Arc::new(config).into()), name: tls.name.clone() })
    }

    /// Returns `None` if no certificate can have the request's host as a name.
    pub fn peer(self: &Arc<Self>, host: &str) -> Option<Arc<TlsPeer>> {
        let host = host.trim_matches(['[', ']']).trim_end_matches('.');
        let name = self.name.as_deref().unwrap_or(host).to_ascii_lowercase();
        Some(Arc::new(TlsPeer { client: self.clone(), name: name.try_into().ok()? }))
    }
}

impl TlsPeer {
    pub async fn handshake(&self, stream: TcpStream, is_http2: bool) -> io::Result<TlsStream<TcpStream>> {
        let connector =
            self.client.connector.as_ref().map_err(|error| io::Error::other(error.to_string()))?;
        let protocol = if is_http2 { "h2" } else { "http/1.1" };

        let handshake = connector.with_alpn(vec![protocol.into()]).connect(self.name.clone(), stream);
        timeout(HANDSHAKE_TIMEOUT, handshake).await?
    }
}

/// A route never reuses a connection that another route has verified, perhaps less strictly.
impl PartialEq for TlsPeer {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.client, &other.client) && self.name == other.name
    }
}
