//! The sockets of the sandboxes' name servers. They outlive a server, so that the kernel queues queries for the
//! next one.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use imbl::OrdMap;
use netdriver::{ResolverSockets, SandboxKey};
use tokio::sync::watch;

use super::server::ServerConfig;
use crate::kernel::Kernel;

pub type SocketsBySandbox = BTreeMap<SandboxKey, Arc<ResolverSockets>>;
pub(super) type Entries = OrdMap<SandboxKey, Entry>;

#[derive(Clone)]
pub(super) struct Entry {
    pub sockets: Arc<ResolverSockets>,
    /// `None` if the sockets come from an earlier daemon, and this daemon does not serve them yet.
    pub config: Option<Arc<ServerConfig>>,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.sockets, &other.sockets) && self.config == other.config
    }
}

#[derive(Default)]
pub(super) struct SocketTable(watch::Sender<Entries>);

impl SocketTable {
    /// Reuses the known sockets only if the port is taken. If it is free, they belong to an earlier namespace
    /// with the same key, and would never receive a query.
    pub async fn open(
        &self,
        kernel: &dyn Kernel,
        sandbox: &SandboxKey,
        config: &Arc<ServerConfig>,
    ) -> io::Result<Arc<ResolverSockets>> {
        let sockets = match kernel.resolver_sockets(sandbox).await {
            Ok(sockets) => Arc::new(sockets),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                self.0.borrow().get(sandbox).ok_or(error)?.sockets.clone()
            }
            Err(error) => return Err(error),
        };

        let entry = Entry { sockets: sockets.clone(), config: Some(config.clone()) };
        self.0.send_modify(|entries| _ = entries.insert(sandbox.clone(), entry));
        Ok(sockets)
    }

    pub fn subscribe(&self) -> watch::Receiver<Entries> {
        self.0.subscribe()
    }

    pub fn contains(&self, sandbox: &SandboxKey) -> bool {
        self.0.borrow().contains_key(sandbox)
    }

    pub fn extend(&self, sockets: SocketsBySandbox) {
        let inherited =
            sockets.into_iter().map(|(sandbox, sockets)| (sandbox, Entry { sockets, config: None }));
        self.0.send_modify(|entries| entries.extend(inherited));
    }

    pub fn close(&self, sandbox: &SandboxKey) {
        self.0.send_if_modified(|entries| entries.remove(sandbox).is_some());
    }

    pub fn close_if(&self, condition: impl Fn(&SandboxKey) -> bool) {
        let closed = Vec::from_iter(self.0.borrow().keys().filter(|sandbox| condition(sandbox)).cloned());
        closed.iter().for_each(|sandbox| self.close(sandbox));
    }
}
