//! Cuts a sandbox off at a deadline, even if this process is frozen or dead by then. See
//! `docs/internals/standbys.md#leases-and-fencing`.
//!
//! A fence changes every few seconds and is no part of the desired state: its owner renews it, which also
//! repairs it. This module finds the places for its tables, and `table` writes them.
//!
//! Invariant: a fence lasts until it is lifted, or until its sandbox has no devices.

mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use compile_once::compile_once;
use lock_map::LockMap;
use parking_lot::Mutex;

use self::table::{Hooks, Table};
use crate::ensure::ports::Ports;
use crate::error::Error;
use crate::kernel::nf_tables;
use crate::kernel::nfnetlink::BlockingSocket;
use crate::kernel::nft::TableError;
use crate::key::{Netns, SandboxKey};
use crate::load_balancer::AppliedTable;
use crate::name;
use crate::namespaces::Namespaces;

#[derive(Debug)]
pub struct Fences {
    namespaces: Arc<Namespaces>,
    ports: Arc<Ports>,
    /// These keep the devices of a sandbox as they are.
    sandbox_locks: Arc<SandboxLocks>,
    /// The sandboxes with a fence, each with its sites if they are known.
    fenced: Mutex<BTreeMap<SandboxKey, Option<Sites>>>,
}

type SandboxLocks = LockMap<SandboxKey, tokio::sync::Mutex<Option<AppliedTable>>>;
type Sites = Vec<(Netns, Hooks)>;

impl Fences {
    pub(crate) fn new(
        namespaces: Arc<Namespaces>,
        ports: Arc<Ports>,
        sandbox_locks: Arc<SandboxLocks>,
    ) -> Self {
        Self { namespaces, ports, sandbox_locks, fenced: Mutex::default() }
    }

    /// Finds the fences of an earlier process, so that they are removed with their sandboxes.
    pub(crate) async fn adopt(&self) {
        // A kernel that cannot list tables has no fences either.
        if let Ok(Some(sandboxes)) = self.with_socket(&Netns::Host, table::fenced_sandboxes).await {
            self.fenced.lock().extend(sandboxes.into_iter().map(|key| (key, None)));
        }
    }

    /// Lets the sandbox's traffic pass until just before `deadline`. Does nothing if there is no such sandbox.
    #[compile_once]
    pub async fn open_until(&self, key: &SandboxKey, deadline: Instant) -> Result<(), Error> {
        let lock = self.sandbox_locks.get(key);
        let _locked = lock.lock().await;
        if !self.namespaces.sandbox_path(key).exists() {
            return Ok(());
        }
        let known = self.fenced.lock().insert(key.clone(), None).flatten();
        let sites = match known {
            Some(sites) => sites,
            None => self.find_sites(key).await?,
        };

        // One table that fails must not let the others expire.
        let mut result = Ok(());
        for (netns, hooks) in sites.clone() {
            let table = Table::new(key, hooks);
            let renewed = self.with_socket(&netns, move |socket| table.open_until(socket, deadline)).await;
            result = result.and(renewed.map(drop));
        }
        self.fenced.lock().insert(key.clone(), result.is_ok().then_some(sites));
        result
    }

    #[compile_once]
    pub async fn lift(&self, key: &SandboxKey) -> Result<(), Error> {
        let lock = self.sandbox_locks.get(key);
        let _locked = lock.lock().await;

        let inner = Table::new(key, Hooks::Inside);
        self.with_socket(&Netns::Sandbox(key.clone()), move |socket| inner.remove(socket)).await?;
        self.remove_outer_tables(key).await
    }

    /// Cleans up after a removed sandbox, whose lock the caller holds.
    pub(crate) async fn forget(&self, key: &SandboxKey) -> Result<(), Error> {
        let is_fenced = self.fenced.lock().contains_key(key);
        if is_fenced { self.remove_outer_tables(key).await } else { Ok(()) }
    }

    async fn remove_outer_tables(&self, key: &SandboxKey) -> Result<(), Error> {
        for netns in self.networks()?.into_iter().chain([Netns::Host]) {
            let table = Table::new(key, Hooks::Ports(Vec::new()));
            self.with_socket(&netns, move |socket| table.remove(socket)).await?;
        }
        self.fenced.lock().remove(key);
        Ok(())
    }

    /// The host gets its table first and even without a port, because [`adopt`](Self::adopt) looks there.
    async fn find_sites(&self, key: &SandboxKey) -> Result<Sites, Error> {
        let host_link = self.ports.host_links.lock().numbers.get(key).copied();
        let mut on_host = Vec::from_iter(host_link.map(name::host_link));
        on_host.extend(self.find_port(&Netns::Host, name::gateway_port(key)).await?);

        let mut sites =
            vec![(Netns::Host, Hooks::Ports(on_host)), (Netns::Sandbox(key.clone()), Hooks::Inside)];
        for network in self.networks()? {
            if let Some(port) = self.find_port(&network, name::network_port(key)).await? {
                sites.push((network, Hooks::Ports(vec![port])));
            }
        }
        Ok(sites)
    }

    async fn find_port(&self, netns: &Netns, name: String) -> Result<Option<String>, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(handle) = handles.open(netns).await? else { return Ok(None) };
        let index = handle.index(&name).await.map_err(Error::read(name.clone()))?;
        Ok(index.map(|_| name))
    }

    fn networks(&self) -> Result<Vec<Netns>, Error> {
        let mut all = self.namespaces.existing_netns()?;
        all.retain(|netns| matches!(netns, Netns::Network(_)));
        Ok(all)
    }

    /// Returns `None` if the namespace does not exist.
    async fn with_socket<T: Send + 'static>(
        &self,
        netns: &Netns,
        work: impl FnOnce(&mut BlockingSocket) -> Result<T, TableError> + Send + 'static,
    ) -> Result<Option<T>, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(handle) = handles.open(netns).await? else { return Ok(None) };

        let result = nf_tables::with_socket(handle.file.as_ref(), move |socket| Ok(work(socket))).await;
        let result = result.unwrap_or_else(|error| Err(error.into()));
        result.map(Some).map_err(|cause| Error::Fence { cause: cause.to_string() })
    }
}
