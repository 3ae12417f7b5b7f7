//! Lets backends and names follow what this node has found dead, with or without a manager.
//!
//! A network that a manager has sent is reconciled as after any change. For one that an earlier process has saved, only
//! the backends change, and only if no manager is reached for a while.

use std::time::Duration;

use futures_util::future::BoxFuture;
use netdriver::SandboxKey;
use proto::model::NetworkId;
use tokio::time::Instant;

use super::Reconciler;
use crate::kernel::Outcome;
use crate::network::probing::Watched;
use crate::network::subtraction::Silent;

/// The time that a new process leaves the kernel's backends alone. Its probes have their first results by then.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(5);

/// The use of a saved directory for the kernel's backends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SavedBackends {
    /// A manager has sent the directory, or the saved one may be older than the kernel's tables.
    Unused,
    /// They are applied at this time.
    Waiting(Instant),
    Changed,
    Applied,
}

impl SavedBackends {
    pub(super) fn due(self) -> Option<Instant> {
        if let Self::Waiting(at) = self { Some(at) } else { None }
    }
}

impl Reconciler {
    pub(super) fn set_silent(&mut self, network: &NetworkId, silent: Silent) {
        let before = self.desired.directory.silent(network);
        for task in silent.keys().filter(|task| !before.contains_key(*task)) {
            tracing::warn!(%network, %task, "a task of another node does not answer, so this node avoids it");
        }
        if silent.is_empty() && !before.is_empty() {
            tracing::info!(%network, "this node no longer avoids any task of the network");
        }

        self.desired.directory.set_silent(network, silent);
        self.follow_backends(network);
    }

    pub(super) fn set_withdrawn(&mut self, sandbox: &SandboxKey, is_withdrawn: bool) {
        for network in self.desired.directory.set_withdrawn(&sandbox.as_str().into(), is_withdrawn) {
            self.follow_backends(&network);
        }
    }

    fn follow_backends(&mut self, network: &NetworkId) {
        self.publish_zone(network);
        if self.desired.directory.is_received(network) && self.desired.is_used(network) {
            self.dirty.networks.insert(network.clone());
        }
        if self.saved_backends == SavedBackends::Applied {
            self.saved_backends = SavedBackends::Changed;
        }
    }

    /// Has the endpoints that the kernel contains probed.
    pub(super) fn watch(&self, network: &NetworkId) {
        let directory = &self.desired.directory;
        let is_isolated = self.desired.network(network).is_some_and(|used| used.ingress || used.is_bridge());
        let from_host = directory.is_attached(network);

        // Tasks reach those of other nodes neither over the ingress network nor over a bridge.
        let endpoints = self.in_kernel.get(network).filter(|_| from_host || !is_isolated);
        self.watchlist.send_modify(|watchlist| match endpoints {
            Some(endpoints) => {
                let watched = Watched {
                    own: directory.own().clone(),
                    endpoints: endpoints.clone(),
                    from_host,
                    is_restored: !directory.is_received(network),
                };
                watchlist.insert(network.clone(), watched);
            }
            None => _ = watchlist.remove(network),
        });
    }

    /// Call this when all sandboxes that run are adopted.
    pub(super) fn wait_for_manager(&mut self) {
        if self.desired.directory.is_final_copy() {
            self.saved_backends = SavedBackends::Waiting(Instant::now() + MANAGER_TIMEOUT);
        }
    }

    /// The work that gives the kernel and the proxy the backends of the saved directory, if they have changed.
    pub(super) fn apply_saved_backends(&mut self) -> Option<BoxFuture<'static, Outcome>> {
        if self.saved_backends != SavedBackends::Changed {
            return None;
        }
        self.saved_backends = SavedBackends::Applied;

        let desired = self.desired.saved_backends()?;
        let directory = &self.desired.directory;
        let routes = directory
            .saved_mesh()
            .map(|(_, mesh)| mesh.with_backends(self.proxy.inherited_routes(), directory.own()));
        let kernel = self.kernel.clone();
        let proxy = self.proxy.clone();

        Some(Box::pin(async move {
            for (subject, error) in kernel.ensure_backends(&desired).await.errors {
                tracing::warn!(%subject, error, "cannot change the backends of services");
            }
            if let Some(routes) = routes.filter(|routes| !routes.services.is_empty()) {
                proxy.apply(routes).await;
            }
            Outcome::default()
        }))
    }
}
