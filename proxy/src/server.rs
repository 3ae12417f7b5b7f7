//! Accepts clients, and forwards their requests to tasks.
//!
//! A request passes these modules: `connection` reads it, `request` finds its route in the `table`, `headers` rewrites it, and
//! `forward` sends it to a `backend` of the `service`.

mod access_log;
mod admission;
mod backend;
mod body;
mod connection;
mod forward;
mod headers;
mod refusal;
mod request;
mod service;
mod table;
#[cfg(test)]
mod tests;
mod upload;

use std::sync::Arc;
use std::time::Duration;

use proto::route::{ProxyCommand, ProxyStatus};
use rustls::ServerConfig;
use rustls::crypto::ring;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::access_log::AccessLog;
use self::admission::Admission;
use self::table::Table;

/// An error of `accept` usually means that there is no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub struct Server {
    table: Arc<Table>,
    tls: TlsAcceptor,
    log: AccessLog,
    admission: Arc<Admission>,
    retiring: CancellationToken,
    acceptors: TaskTracker,
    connections: TaskTracker,
}

impl Server {
    pub fn new(log: AccessLog) -> Arc<Self> {
        let table = Arc::<Table>::default();
        let mut tls = ServerConfig::builder_with_provider(ring::default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_no_client_auth()
            .with_cert_resolver(table.clone());
        tls.alpn_protocols = vec![b"h2".into(), b"http/1.1".into(), b"http/1.0".into()];
        tls.ticketer = ring::Ticketer::new().unwrap_or(tls.ticketer);
        Arc::new(Self {
            table,
            tls: Arc::new(tls).into(),
            log,
            admission: Arc::default(),
            retiring: CancellationToken::new(),
            acceptors: TaskTracker::new(),
            connections: TaskTracker::new(),
        })
    }

    pub fn update(&self, command: ProxyCommand) {
        self.table.update(command);
    }

    pub fn report(&self, status: &mut ProxyStatus) {
        status.connections = self.connections.len() as u64;
        status.traffic = self.table.traffic();
    }

    pub fn listen(self: &Arc<Self>, listener: TcpListener, has_tls: bool) {
        self.acceptors.spawn(self.clone().accept(listener, has_tls));
    }

    /// Returns when the listeners are closed. Open connections are asked to end.
    pub async fn stop_accepting(&self) {
        self.retiring.cancel();
        self.acceptors.close();
        self.acceptors.wait().await;
    }

    pub async fn drained(&self) {
        self.connections.close();
        self.connections.wait().await;
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, has_tls: bool) {
        while let Some(accepted) = self.retiring.run_until_cancelled(listener.accept()).await {
            let Ok((stream, peer)) = accepted else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            if let Some(ticket) = self.admission.admit(peer.ip().to_canonical()) {
                self.connections.spawn(connection::serve(self.clone(), stream, ticket, has_tls));
            }
        }
    }
}
