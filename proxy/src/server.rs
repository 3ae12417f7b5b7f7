//! Accepts clients, and forwards their requests to tasks.
//!
//! A request passes these modules: `protocol` reads it, `request` finds its route in the `table`, the
//! route's `options` may refuse it, and `forward` rewrites its `headers`. Then `delivery` sends it to a
//! `backend` of the `service`, and to another one if `retry` allows that. A connection whose `hello` names a
//! `passthrough` route skips all of this. Whatever stays open needs its `permit`.

mod access_log;
mod admission;
mod backend;
mod body;
mod client;
mod connection;
mod dedicated;
mod delivery;
mod dial;
mod draining;
mod error;
mod error_log;
mod escaping;
mod expect;
mod fields;
mod forward;
mod forwarding;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod gzip;
mod headers;
mod hello;
mod host;
mod meter;
mod observation;
mod options;
mod passthrough;
mod permit;
mod pool;
mod protocol;
mod proxy_protocol;
mod received;
mod refusal;
mod reply;
mod request;
mod resolver;
mod response_body;
mod retry;
mod service;
mod shared;
mod split;
mod table;
mod target;
mod task_tls;
#[cfg(test)]
mod tests;
mod threads;
mod timeouts;
mod transport;
mod trust;
mod upgrade;
mod upload;

use std::sync::Arc;
use std::time::Duration;

use proto::route::{ProxyCommand, ProxyStatus};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::access_log::AccessLog;
use self::admission::Admission;
use self::error::Error;
pub use self::error_log::ErrorLog;
use self::proxy_protocol::Balancers;
pub use self::resolver::load_dns_settings;
use self::shared::Shared;
use self::table::Table;
pub use self::threads::{CPUS, Threads};
pub use self::trust::load_system_cas;

/// An error of `accept` usually means that there is no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub struct Server {
    shared: Arc<Shared>,
    admission: Arc<Admission>,
    acceptors: TaskTracker,
    threads: Threads,
}

impl Server {
    pub fn new(threads: Threads, access_log: AccessLog, errors: ErrorLog) -> Arc<Self> {
        let table = Arc::<Table>::default();
        let shared = Arc::new(Shared {
            tls: protocol::tls_acceptor(table.clone()),
            table,
            balancers: Balancers::default(),
            access_log,
            errors,
            retiring: CancellationToken::new(),
            connections: TaskTracker::new(),
        });
        Arc::new(Self { shared, admission: Arc::default(), acceptors: TaskTracker::new(), threads })
    }

    pub fn update(&self, command: ProxyCommand) {
        if let Some(settings) = &command.settings {
            self.shared.balancers.set(&settings.proxy_protocol_from);
            if let Err(error) = self.shared.table.set_default_certificate(&settings.default_certificate) {
                self.shared.errors.record("the default certificate", &error);
            }
        }
        self.shared.table.update(command, &self.shared.errors);
    }

    /// The ids of the removed tasks that still have open requests.
    pub fn busy_tasks(&self) -> Vec<String> {
        self.shared.table.busy_tasks()
    }

    pub fn report(&self, status: &mut ProxyStatus) {
        status.connections = self.shared.connections.len() as u64;
        status.traffic = self.shared.table.traffic();
        status.errors = self.shared.errors.counts();
    }

    pub fn listen(self: &Arc<Self>, listener: TcpListener, has_tls: bool) {
        self.acceptors.spawn(self.clone().accept(listener, has_tls));
    }

    /// Returns when the listeners are closed. Open connections are asked to end.
    pub async fn stop_accepting(&self) {
        self.shared.retiring.cancel();
        self.acceptors.close();
        self.acceptors.wait().await;
    }

    pub async fn drained(&self) {
        self.shared.connections.close();
        self.shared.connections.wait().await;
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, has_tls: bool) {
        while let Some(accepted) = self.shared.retiring.run_until_cancelled(listener.accept()).await {
            let (stream, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    let subject = if has_tls { "HTTPS port" } else { "HTTP port" };
                    self.shared.errors.record(subject, &Error::Accept(error));
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };

            if let Some(ticket) = self.admission.admit(peer.ip().to_canonical())
                && let Ok(stream) = stream.into_std()
            {
                let serving = protocol::serve(self.shared.clone(), stream, peer, ticket, has_tls);
                self.threads.spawn(self.shared.connections.track_future(serving));
            }
        }
    }
}
