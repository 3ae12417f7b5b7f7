//! The name server that each task finds at 127.0.0.11. See `docs/reference/dns.md`.
//!
//! Starts and stops the name servers of tasks. They answer from the endpoints in [`Zones`], which `network` publishes, or
//! for users' containers from [`LocalNames`].
//! The rules of the task's network namespace, which `netdriver` makes, redirect 127.0.0.11:53 to the sockets.
//!
//! While no daemon runs, the [`standby`] answers.
//!
//! Invariant: once [`Resolver::stop_serving`] has returned, the task's sockets close within moments. Until then they keep its
//! network namespace open.

mod container_name;
mod datagrams;
mod encode;
mod forward;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod local_names;
mod lookup;
mod reply;
mod search;
mod server;
mod sockets;
pub mod standby;
mod upstream;
mod zones;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use futures_util::future::join_all;
use netdriver::{ResolverSockets, SandboxKey};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use local_names::{LocalNames, Member};
pub use lookup::SHORT_ID;
pub use sockets::SocketsBySandbox;
pub use zones::{Zones, only_on, resolvable};

use lookup::{Lookup, Names};
use server::{ServerConfig, Shared, Shutdown, TaskServer};
use sockets::SocketTable;
use standby::takeover::Takeover;
use upstream::Upstream;

use crate::kernel::Kernel;
use crate::network_config::NetworkConfig;
use crate::owner::Owner;

/// The address of the name server inside a task, the same as Docker's.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// The file that lists the node's own name servers.
const RESOLV_CONF: &str = "/etc/resolv.conf";

const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(50), Duration::from_secs(5));

/// The name servers of a node's tasks.
#[derive(Clone)]
pub struct Resolver {
    kernel: Arc<dyn Kernel>,
    shared: Arc<Shared>,
    servers: Arc<Mutex<BTreeMap<SandboxKey, RunningServer>>>,
    sockets: Arc<SocketTable>,
    tracker: TaskTracker,
    stop: CancellationToken,
}

struct RunningServer {
    shutdown: Shutdown,
    handle: JoinHandle<()>,
}

impl Resolver {
    /// Serves until `stop`.
    pub fn new(kernel: Arc<dyn Kernel>, zones: Zones, stop: CancellationToken) -> Self {
        let shared = Arc::new(Shared::new(Arc::new(kernel.clone()), zones, Path::new(RESOLV_CONF)));
        Self {
            kernel,
            shared,
            servers: Arc::default(),
            sockets: Arc::default(),
            tracker: TaskTracker::new(),
            stop,
        }
    }

    /// Starts the name server of a task whose network namespace exists. Once this has returned, it receives queries.
    pub async fn serve(&self, sandbox: &SandboxKey, network: &NetworkConfig) -> io::Result<()> {
        self.stop_server(sandbox).await;
        if !network.has_resolver() {
            self.sockets.close(sandbox);
            return Ok(());
        }
        let server = self.task_server(sandbox, network);
        let sockets = self.sockets.open(&*self.kernel, sandbox, &server.config).await?;
        self.spawn(sandbox, |shutdown| server::serve(server, sockets, shutdown));
        Ok(())
    }

    /// Starts the name server of a task that already runs, as soon as its sockets can be opened. Does nothing if the
    /// task has one.
    pub fn serve_running_task(&self, sandbox: &SandboxKey, network: &NetworkConfig) {
        if !network.has_resolver() || self.servers.lock().contains_key(sandbox) {
            return;
        }
        let server = self.task_server(sandbox, network);
        let table = self.sockets.clone();
        let kernel = self.kernel.clone();
        self.spawn(sandbox, |shutdown| async move {
            let opening = reopen_sockets(&*kernel, &table, &server);
            let sockets = shutdown.graceful.run_until_cancelled(opening).await;
            if let Some(sockets) = sockets {
                server::serve(server, sockets, shutdown).await;
            }
        });
    }

    /// Returns whether one of the task's networks knows the name, or `None` if the directory of one of them was not
    /// received yet.
    pub fn is_known(&self, sandbox: &SandboxKey, network: &NetworkConfig, name: &str) -> Option<bool> {
        let networks = network.attachments.iter().map(|attachment| attachment.network.as_ref());
        let lookup = Lookup { task: &sandbox.as_str().into(), zones: self.shared.zones.get(networks)? };
        Some(lookup.addresses(&name.to_ascii_lowercase()).is_some())
    }

    /// The servers that get queries for names that no network of the task knows.
    pub fn upstream_servers(&self, network: &NetworkConfig) -> Vec<SocketAddr> {
        match Upstream::of(network) {
            Upstream::None => vec![],
            Upstream::Node => self.shared.node_servers.get().to_vec(),
            Upstream::Task(servers) => servers,
        }
    }

    pub fn local_names(&self) -> &LocalNames {
        &self.shared.local_names
    }

    /// The servers of the node's `/etc/resolv.conf`.
    pub fn node_servers(&self) -> Vec<IpAddr> {
        self.shared.node_servers.get().iter().map(SocketAddr::ip).collect()
    }

    /// Stops the name server of a task, if it has one, and returns when its sockets are closed.
    pub async fn stop_serving(&self, sandbox: &SandboxKey) {
        self.stop_server(sandbox).await;
        self.sockets.close(sandbox);
    }

    pub async fn stop_serving_all(&self, owner: Owner) {
        join_all(self.take_servers(owner).into_iter().map(RunningServer::stop)).await;
        self.close_unused_sockets(owner);
    }

    /// Ends the owner's name servers, but keeps their sockets. Queries wait there until the sandbox is adopted.
    pub async fn pause(&self, owner: Owner) {
        join_all(self.take_servers(owner).into_iter().map(RunningServer::finish)).await;
    }

    /// Keeps a standby ready until `hand_over`, and then lets it serve. `cgroup` is a directory that outlives the daemon's own.
    pub async fn feed_standby(
        &self,
        paths: &standby::Paths,
        cgroup: Option<&Path>,
        hand_over: CancellationToken,
    ) {
        standby::feed::run(&self.shared, &self.sockets, paths, cgroup, hand_over).await;
    }

    /// Takes the sockets of earlier processes. Call this before any sandbox is adopted. The future ends their standbys.
    pub fn inherit(&self, mut takeover: Takeover) -> impl Future<Output = ()> + Send + use<> {
        let mut sockets = std::mem::take(&mut takeover.sockets);
        sockets.retain(|sandbox, _| self.kernel.sandbox_path(sandbox).exists());
        self.sockets.extend(sockets);

        let table = self.sockets.clone();
        async move { takeover.finish(&table).await }
    }

    /// Closes the owner's sockets that have no name server.
    pub fn close_unused_sockets(&self, owner: Owner) {
        let servers = self.servers.lock();
        self.sockets.close_if(|sandbox| owner.has(sandbox.as_str()) && !servers.contains_key(sandbox));
    }

    /// Resolves when all name servers have ended after the `stop` of [`new`](Self::new).
    pub async fn until_stopped(&self) {
        self.stop.cancelled().await;
        self.tracker.close();
        self.tracker.wait().await;
        self.sockets.close_if(|_| true);
    }

    async fn stop_server(&self, sandbox: &SandboxKey) {
        let server = self.servers.lock().remove(sandbox);
        if let Some(server) = server {
            server.stop().await;
        }
    }

    fn take_servers(&self, owner: Owner) -> Vec<RunningServer> {
        let mut servers = self.servers.lock();
        servers.extract_if(.., |key, _| owner.has(key.as_str())).map(|(_, server)| server).collect()
    }

    fn task_server(&self, sandbox: &SandboxKey, network: &NetworkConfig) -> Arc<TaskServer> {
        Arc::new(TaskServer::new(self.shared.clone(), sandbox, Arc::new(ServerConfig::of(network))))
    }

    fn spawn<F>(&self, sandbox: &SandboxKey, serve: impl FnOnce(Shutdown) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let shutdown = Shutdown::new(&self.stop);
        let handle = self.tracker.spawn(serve(shutdown.clone()));
        self.servers.lock().insert(sandbox.clone(), RunningServer { shutdown, handle });
    }
}

impl RunningServer {
    async fn stop(self) {
        self.shutdown.immediate.cancel();
        self.finish().await;
    }

    async fn finish(self) {
        self.shutdown.graceful.cancel();
        // An error would mean that the server had panicked, which has ended it too.
        let _ = self.handle.await;
    }
}

async fn reopen_sockets(
    kernel: &dyn Kernel,
    table: &SocketTable,
    server: &TaskServer,
) -> Arc<ResolverSockets> {
    let sandbox = &server.sandbox;
    if table.contains(sandbox) {
        // More queries may have queued up than the server would let wait.
        server.wait_for_directory().await;
    }

    let mut pauses = RETRY.build();
    loop {
        match table.open(kernel, sandbox, &server.config).await {
            Ok(sockets) => return sockets,
            Err(error) => tracing::warn!(%sandbox, %error, "cannot start the name server of a task yet"),
        }
        backoff::sleep(&mut pauses).await;
    }
}
