//! Gives a network the table that records its flows and enforces its policy, and the barriers on its ports.
//!
//! The caller keeps a [`PolicyCache`] for each network, and holds its lock during a call.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{add_barrier, outcome, remove_barrier, try_support};
use crate::desired::Overlay;
use crate::error::Error;
use crate::host::monitor::{self, HostChange};
use crate::kernel::link;
use crate::key::{Netns, NetworkKey, SandboxKey};
use crate::name;
use crate::namespaces::Namespaces;
use crate::namespaces::handle::NetnsHandle;
use crate::policy::inbound::Inbound;
use crate::policy::transaction::{self, Applied};
use crate::report::Outcome;

#[derive(Debug, Default)]
pub struct PolicyCache {
    applied: Option<Applied<Inbound>>,
    /// Reports a flush while the network has barriers. Its socket keeps the namespace alive.
    watcher: JoinSet<()>,
}

impl PolicyCache {
    pub async fn clear(&mut self) {
        self.applied = None;
        self.watcher.shutdown().await;
    }

    fn table(&self) -> Option<&Inbound> {
        self.applied.as_ref().map(|applied| &applied.table)
    }
}

#[derive(Debug)]
pub struct OverlayPolicy {
    namespaces: Arc<Namespaces>,
    /// The error says why the kernel cannot record flows or enforce a policy.
    pub(crate) support: Result<(), String>,
    /// Changes when a network with barriers loses its tables.
    flushed: watch::Sender<()>,
}

impl OverlayPolicy {
    pub(crate) async fn new(namespaces: Arc<Namespaces>) -> Self {
        let support = try_support().await.map_err(|error| error.to_string());
        Self { namespaces, support, flushed: watch::Sender::default() }
    }

    /// A kernel without the features records no flows, but fails only for a network with a policy.
    pub(crate) async fn ensure(
        &self,
        cache: &mut PolicyCache,
        key: &NetworkKey,
        overlay: &Overlay,
    ) -> Result<Outcome, Error> {
        let wanted = Inbound::of(overlay);
        let is_needed = self.support.is_ok() || matches!(wanted, Inbound::Enforcing(_));
        if !is_needed || cache.table() == Some(&wanted) {
            return Ok(Outcome::default());
        }

        let netns = Netns::Network(key.clone());
        let mut handles = self.namespaces.handles().await;
        let Some(handle) = handles.open(&netns).await? else { return Ok(Outcome::default()) };

        let applied = match cache.applied.take() {
            Some(previous) if previous.table.has_barriers() == wanted.has_barriers() => {
                transaction::apply(handle.file.as_ref(), wanted, Some(previous)).await?
            }
            _ if wanted.has_barriers() => {
                cache.clear().await;
                self.watch(handle, &mut cache.watcher).await?;
                apply_and_add_barriers(handle, wanted).await?
            }
            _ => {
                cache.clear().await;
                remove_barriers_and_apply(handle, wanted).await?
            }
        };

        let outcome = outcome(&netns, applied.changes);
        cache.applied = Some(applied);
        Ok(outcome)
    }

    /// Gives a sandbox's new port its barrier, if the network has barriers.
    pub(crate) async fn ensure_barrier(
        &self,
        cache: &PolicyCache,
        key: &NetworkKey,
        sandbox: &SandboxKey,
    ) -> Result<(), Error> {
        let Some(table) = cache.table().filter(|table| table.has_barriers()) else { return Ok(()) };

        let port = name::network_port(sandbox);
        let mut handles = self.namespaces.handles().await;
        let Some(handle) = handles.open(&Netns::Network(key.clone())).await? else { return Ok(()) };
        let Some(device) = handle.index(&port).await.map_err(Error::policy)? else { return Ok(()) };
        add_barrier(&handle.netlink, device, table.port_barrier()).await
    }

    /// Yields an item when a network with barriers has lost its tables.
    pub(crate) fn flushes(&self) -> BoxStream<'static, HostChange> {
        stream::unfold(self.flushed.subscribe(), |mut flushed| async move {
            flushed.changed().await.ok()?;
            Some((HostChange::Devices, flushed))
        })
        .boxed()
    }

    async fn watch(&self, handle: &NetnsHandle, watcher: &mut JoinSet<()>) -> Result<(), Error> {
        let Some(namespace) = &handle.file else { return Ok(()) };
        let mut removals = monitor::watch_sandbox(namespace).await.map_err(Error::policy)?;
        let flushed = self.flushed.clone();
        watcher.spawn(async move {
            while removals.next().await.is_some() {
                flushed.send_replace(());
            }
        });
        Ok(())
    }
}

async fn apply_and_add_barriers(network: &NetnsHandle, table: Inbound) -> Result<Applied<Inbound>, Error> {
    let ports = sandbox_ports(network).await?;
    let applied = transaction::apply(network.file.as_ref(), table, None).await?;
    for port in ports {
        add_barrier(&network.netlink, port, applied.table.port_barrier()).await?;
    }
    Ok(applied)
}

async fn remove_barriers_and_apply(network: &NetnsHandle, table: Inbound) -> Result<Applied<Inbound>, Error> {
    for port in sandbox_ports(network).await? {
        remove_barrier(&network.netlink, port, table.port_barrier()).await?;
    }
    transaction::apply(network.file.as_ref(), table, None).await
}

/// The indexes of the bridge ports that lead to sandboxes.
async fn sandbox_ports(network: &NetnsHandle) -> Result<Vec<u32>, Error> {
    let links = network.netlink.dump(link::dump()).await.map_err(Error::policy)?;
    let ports = links.iter().filter_map(link::parse).filter(|link| name::is_network_port(&link.name));
    Ok(ports.map(|port| port.index).collect())
}
