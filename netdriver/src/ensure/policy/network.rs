//! Gives a network the table that records its flows and enforces its policy, and the barriers on its bridge ports.

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use tokio::task::JoinSet;

use super::{add_barrier, outcome, remove_barrier};
use crate::desired::Overlay;
use crate::ensure::network::Overlays;
use crate::error::Error;
use crate::host::monitor::{self, HostChange};
use crate::kernel::link;
use crate::key::{Netns, NetworkKey, SandboxKey};
use crate::name;
use crate::namespaces::handle::NetnsHandle;
use crate::policy::barriers::Barrier;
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

impl Overlays {
    /// A kernel without the features records no flows, but fails only for a network with a policy.
    pub(crate) async fn ensure_policy(&self, key: &NetworkKey, overlay: &Overlay) -> Result<Outcome, Error> {
        let (network, wanted) = (self.caches.get(key), Inbound::of(overlay));
        let mut cache = network.policy.lock().await;
        let is_needed = self.policy_support.is_ok() || matches!(wanted, Inbound::Enforcing(_));
        if !is_needed || cache.table() == Some(&wanted) {
            return Ok(Outcome::default());
        }
        let (netns, mut handles) = (Netns::Network(key.clone()), self.namespaces.handles().await);
        let Some(handle) = handles.open(&netns).await? else { return Ok(Outcome::default()) };

        let is_same_kind = cache.table().is_some_and(|table| table.has_barriers() == wanted.has_barriers());
        let (applied, changes) = if is_same_kind {
            transaction::apply(handle.file.as_ref(), wanted, cache.applied.take()).await?
        } else {
            cache.clear().await;
            if wanted.has_barriers() {
                self.watch(handle, &mut cache.watcher).await?;
            }
            apply_with_barriers(handle, wanted).await?
        };
        cache.applied = Some(applied);
        Ok(outcome(&netns, changes))
    }

    /// Gives a new port its barrier, if the network has barriers.
    pub(crate) async fn ensure_barrier(&self, key: &NetworkKey, sandbox: &SandboxKey) -> Result<(), Error> {
        let (network, port) = (self.caches.get(key), name::network_port(sandbox));
        let cache = network.policy.lock().await;
        let table = cache.table().filter(|table| table.has_barriers());
        let Some(barrier) = table.map(barrier_of) else { return Ok(()) };
        let mut handles = self.namespaces.handles().await;
        let Some(handle) = handles.open(&Netns::Network(key.clone())).await? else { return Ok(()) };
        let Some(device) = handle.index(&port).await.map_err(Error::policy)? else { return Ok(()) };
        add_barrier(&handle.netlink, device, barrier).await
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

/// Writes the whole table, and adds or removes the barriers of all ports.
async fn apply_with_barriers(
    handle: &NetnsHandle,
    table: Inbound,
) -> Result<(Applied<Inbound>, usize), Error> {
    let links = handle.netlink.dump(link::dump()).await.map_err(Error::policy)?;
    let ports =
        Vec::from_iter(links.iter().filter_map(link::parse).filter(|link| name::is_network_port(&link.name)));
    let barrier = barrier_of(&table);
    if !table.has_barriers() {
        for port in ports {
            remove_barrier(&handle.netlink, port.index, barrier).await?;
        }
        return transaction::apply(handle.file.as_ref(), table, None).await;
    }
    let applied = transaction::apply(handle.file.as_ref(), table, None).await?;
    for port in ports {
        add_barrier(&handle.netlink, port.index, barrier).await?;
    }
    Ok(applied)
}

fn barrier_of(table: &Inbound) -> Barrier {
    if matches!(table, Inbound::Mesh { .. }) { Barrier::MeshPort } else { Barrier::OverlayPort }
}
