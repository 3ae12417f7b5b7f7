//! The state that all connections of a server share.

use std::sync::Arc;

use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::access_log::AccessLog;
use super::error_log::ErrorLog;
use super::proxy_protocol::Balancers;
use super::table::Table;

pub struct Shared {
    pub table: Arc<Table>,
    pub tls: TlsAcceptor,
    pub balancers: Balancers,
    pub access_log: AccessLog,
    pub errors: ErrorLog,
    /// Cancelled when the server stops accepting.
    pub retiring: CancellationToken,
    /// Includes the tunnels of WebSockets.
    pub connections: TaskTracker,
}
