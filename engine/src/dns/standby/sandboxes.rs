//! The sandboxes whose DNS sockets the standby holds, and their name servers while it serves.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

use netdriver::{ResolverSockets, SandboxKey};
use parking_lot::Mutex;
use rustix::event::epoll;
use tokio::io::unix::AsyncFd;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::dns::server::{self, ServerConfig, Shared, Shutdown, TaskServer};

pub(super) struct Sandboxes {
    shared: Arc<Shared>,
    entries: Mutex<BTreeMap<SandboxKey, Sandbox>>,
    /// An epoll set of all sockets, which is readable while any of them has a query.
    queries: OwnedFd,
    servers: TaskTracker,
}

struct Sandbox {
    config: Arc<ServerConfig>,
    /// The runtime does not know them, so that it is not woken by the queries that the daemon answers.
    sockets: Arc<[OwnedFd]>,
    /// Dropping it stops the server gracefully.
    server: Option<DropGuard>,
}

impl Sandboxes {
    pub fn new(shared: Arc<Shared>) -> io::Result<Self> {
        let queries = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        Ok(Self { shared, entries: Mutex::default(), queries, servers: TaskTracker::new() })
    }

    pub fn is_empty(&self) -> bool {
        self.entries.lock().is_empty()
    }

    pub fn sockets(&self) -> Vec<(SandboxKey, Arc<[OwnedFd]>)> {
        self.entries.lock().iter().map(|(key, sandbox)| (key.clone(), sandbox.sockets.clone())).collect()
    }

    pub fn insert(&self, key: SandboxKey, config: ServerConfig, sockets: Vec<OwnedFd>) {
        self.remove(&key);
        for socket in &sockets {
            // A socket that is not watched is still served once another one has a query, or the daemon exits.
            let _ = epoll::add(&self.queries, socket, epoll::EventData::new_u64(0), epoll::EventFlags::IN);
        }
        let sandbox = Sandbox { config: Arc::new(config), sockets: sockets.into(), server: None };
        self.entries.lock().insert(key, sandbox);
    }

    pub fn remove(&self, key: &SandboxKey) {
        let Some(sandbox) = self.entries.lock().remove(key) else { return };
        // Closing a socket would not remove it from the set while the daemon has it too.
        for socket in &*sandbox.sockets {
            let _ = epoll::delete(&self.queries, socket);
        }
    }

    pub fn retain(&self, is_needed: impl Fn(&SandboxKey) -> bool) {
        let keys = Vec::from_iter(self.entries.lock().keys().cloned());
        keys.iter().filter(|key| !is_needed(key)).for_each(|key| self.remove(key));
    }

    /// Waits for a query to any sandbox, without reading it.
    #[expect(
        deprecated,
        reason = "its successor is unsafe, for types that change their descriptor; BorrowedFd does not"
    )]
    pub async fn until_queried(&self) -> io::Result<()> {
        let queries = AsyncFd::new(self.queries.as_fd())?;
        queries.readable().await.map(drop)
    }

    pub fn start_servers(&self) {
        for (key, sandbox) in self.entries.lock().iter_mut().filter(|(_, it)| it.server.is_none()) {
            sandbox.server = self.start_server(key, sandbox).ok();
        }
    }

    fn start_server(&self, key: &SandboxKey, sandbox: &Sandbox) -> io::Result<DropGuard> {
        let copies = sandbox.sockets.iter().map(OwnedFd::try_clone).collect::<io::Result<Vec<_>>>()?;
        let sockets = Arc::new(ResolverSockets::try_from(copies)?);
        let server = Arc::new(TaskServer::new(self.shared.clone(), key, sandbox.config.clone()));

        let shutdown = Shutdown::new(&CancellationToken::new());
        self.servers.spawn(server::serve(server, sockets, shutdown.clone()));
        Ok(shutdown.graceful.drop_guard())
    }

    pub fn stop_servers(&self) {
        self.entries.lock().values_mut().for_each(|sandbox| sandbox.server = None);
    }

    /// Waits until the servers of the removed sandboxes have sent their last replies.
    pub async fn finish(self) {
        self.servers.close();
        self.servers.wait().await;
    }
}
