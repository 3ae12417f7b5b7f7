//! Keeps the table of `driver::data_path` in step with the networks.
//!
//! A network is in the table before a sandbox is attached to it, and until its VXLAN device is gone. A new process takes the
//! table over as it is, so it can restore the table without a manager.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::Mutex;

use crate::desired::Desired;
use crate::driver::data_path::{self, TABLE, Tunnel, Tunnels};
use crate::error::Error;
use crate::namespaces::Namespaces;
use crate::namespaces::handle::NetnsHandles;
use crate::report::Outcome;
use crate::set_table::{AppliedElements, WantedElements};

/// Callers get their handles before the lock, which is held during I/O.
#[derive(Debug)]
pub struct DataPath {
    namespaces: Arc<Namespaces>,
    cache: Mutex<Cache>,
}

#[derive(Debug, Default)]
struct Cache {
    tunnels: Tunnels,
    /// `None` unless the kernel has accepted these tunnels.
    applied: Option<AppliedElements>,
}

impl DataPath {
    pub(crate) fn new(namespaces: Arc<Namespaces>) -> Self {
        Self { namespaces, cache: Mutex::default() }
    }

    pub(crate) async fn adopt(&self) -> Result<(), Error> {
        let mut handles = self.namespaces.handles().await;
        let elements = TABLE.read(handles.host_file().await?).await?;
        self.cache.lock().await.tunnels = data_path::parse(&elements);
        Ok(())
    }

    /// From now on, the network's packets are accepted only from the tunnel's senders.
    pub(crate) async fn admit(
        &self,
        handles: &mut NetnsHandles<'_>,
        vni: u32,
        tunnel: Tunnel,
    ) -> Result<Outcome, Error> {
        let mut cache = self.cache.lock().await;
        if cache.applied.is_some() && cache.tunnels.get(&vni) == Some(&tunnel) {
            return Ok(Outcome::default());
        }

        cache.tunnels.insert(vni, tunnel);
        cache.write(handles).await
    }

    pub(crate) async fn remove(&self, vni: u32) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let mut cache = self.cache.lock().await;
        cache.tunnels.remove(&vni);
        cache.write(&mut handles).await
    }

    /// Removes the networks that are not desired, unless `keep_all` is set because `desired` may lack some that exist.
    pub(crate) async fn audit(&self, desired: &Desired, keep_all: bool) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let mut cache = self.cache.lock().await;
        let wanted = BTreeSet::from_iter(desired.overlays().map(|overlay| overlay.vni));
        cache.tunnels.retain(|vni, _| keep_all || wanted.contains(vni));
        cache.write(&mut handles).await
    }

    /// Restores the table after another program has changed it.
    pub(crate) async fn restore(&self) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let mut cache = self.cache.lock().await;
        if cache.tunnels.is_empty() { Ok(Outcome::default()) } else { cache.write(&mut handles).await }
    }
}

impl Cache {
    async fn write(&mut self, handles: &mut NetnsHandles<'_>) -> Result<Outcome, Error> {
        let known = self.applied.take();
        let wanted = WantedElements { elements: data_path::elements(&self.tunnels), is_complete: true };
        let update = TABLE.apply(handles.host_file().await?, wanted, known).await?;
        self.applied = Some(update.applied);
        Ok(Outcome { changes: update.changes, errors: Vec::new() })
    }
}
