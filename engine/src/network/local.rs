//! The networks of this machine, and the addresses and ports that its users' containers have on them. See `docs/guides/local-networks.md`.
//!
//! This module chooses all subnets, addresses, ports and names, and stores them. [`Networks`] brings the kernel to that state.

mod addresses;
mod built_in;
mod container;
mod containers;
mod endpoint_rules;
mod error;
mod leases;
mod lifecycle;
mod mac;
mod network;
mod node_local;
mod numbers;
mod options;
mod overlay;
mod overlays;
mod plugins;
mod ports;
mod sandbox;
mod spec_rules;
mod state;
mod subnets;
mod sysctls;
mod views;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use lock_map::KeyedLocks;
use nix::net::if_::if_nametoindex;
use parking_lot::Mutex;
use proto::with_causes;
use tokio_util::task::TaskTracker;

pub use container::{ContainerNetworking, EndpointConfig, Lease, Link};
pub use error::Error;
pub use mac::parse_mac;
pub use netdriver::Transport;
pub use network::{BRIDGE, HOST, NONE, Network, NetworkSpec, Pool, is_built_in};
pub use overlay::Overlay;
pub use plugins::Scope;
pub use ports::PortBinding;
pub use sandbox::Sandbox;
pub use views::{Attached, ContainerState, EndpointState};

use super::Networks;
use crate::events::{Events, Kind};
use crate::plugin::{Plugins, directories_from_environment};
use crate::records::Records;
use built_in::{BRIDGE_DEVICE, Seed};
use container::{Container, Leases};
use state::{Entry, State};

/// A handle; all clones share the same networks.
#[derive(Clone)]
pub struct LocalNetworks {
    shared: Arc<Shared>,
}

struct Shared {
    state: Mutex<State>,
    /// Networks are created and removed one after the other, since each choice of a subnet depends on all others.
    network_turn: tokio::sync::Mutex<()>,
    network_records: Records,
    container_records: Records,
    lease_records: Records,
    member_records: Records,
    /// The changes to one task, and those to one network with a node-local driver, are made one after the other.
    turns: KeyedLocks,
    changes: TaskTracker,
    kernel: Networks,
    plugins: Plugins,
    seed: Seed,
    events: Events,
}

impl LocalNetworks {
    /// Reads what an earlier process has stored. The kernel stays as it is until [`adopt`](Self::adopt).
    pub(crate) async fn open(kernel: Networks, data_root: &Path, events: Events) -> Result<Self, Error> {
        let records = |kind| Records::open(data_root.join("local").join(kind));
        let shared = Shared {
            state: Mutex::default(),
            network_turn: tokio::sync::Mutex::default(),
            network_records: records("networks")?.with_spare(),
            container_records: records("endpoints")?.with_spare(),
            lease_records: records("leases")?,
            member_records: records("swarm-endpoints")?,
            turns: KeyedLocks::default(),
            changes: TaskTracker::new(),
            kernel,
            plugins: Plugins::new(directories_from_environment()),
            seed: Seed::new(data_root),
            events,
        };
        let state = shared.load(data_root)?;
        shared.restore_claims(&state);
        let is_bridge_in_use = state.is_bridge_in_use;
        *shared.state.lock() = state;
        // Without a free subnet, the first container on the default bridge gets the error.
        if !is_bridge_in_use && let Err(error) = shared.place_default_bridge().await {
            tracing::debug!(%error, "the default bridge has no subnet");
        }
        let shared = Arc::new(shared);
        shared.kernel.set_drivers(Arc::<Shared>::downgrade(&shared));
        Ok(Self { shared })
    }

    /// Makes a change to the object with this id or name, and completes it even if the caller is cancelled.
    async fn complete<T, F>(
        &self,
        object: &str,
        change: impl FnOnce(Arc<Shared>, String) -> F,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let running = self.shared.changes.spawn(Box::pin(change(self.shared.clone(), object.to_owned())));
        running.await.unwrap_or_else(|_| Err(super::Error::Stopped.into()))
    }
}

impl Shared {
    /// A record that cannot be read is left as it is, so that it does not keep the node from starting.
    fn load(&self, data_root: &Path) -> Result<State, Error> {
        let mut state = State::default();
        let created = data_root.metadata().and_then(|metadata| metadata.created()).unwrap_or(UNIX_EPOCH);
        for network in built_in::networks(&self.seed, created) {
            state.insert(Entry::new(network)?);
        }
        for (_, network) in self.network_records.load::<Network>()? {
            if let Some(entry) = readable(network.map_err(Error::from).and_then(Entry::new)) {
                state.is_bridge_in_use |=
                    entry.network.name() == BRIDGE && if_nametoindex(BRIDGE_DEVICE).is_ok();
                state.insert(entry);
            }
        }
        for (id, container) in self.container_records.load::<Container>()? {
            if let Some(container) = readable(container.map_err(Error::from)) {
                state.set_container(&id, Arc::new(container));
            }
        }
        for (id, leases) in self.lease_records.load::<Leases>()? {
            // After a loss of power the record may be damaged, but then the container has nothing any more.
            state.restore_leases(&id, leases.unwrap_or_default());
        }
        self.load_members(&mut state)?;
        Ok(state)
    }

    fn announce(&self, action: &str, network: &Network, container: Option<&str>) {
        self.announce_by_id(action, &network.id, (network.name(), &network.spec.driver), container);
    }

    fn announce_by_id(&self, action: &str, id: &str, (name, driver): (&str, &str), container: Option<&str>) {
        let attributes = [("name", name), ("type", driver)];
        let attributes = attributes.into_iter().chain(container.map(|id| ("container", id)));
        let attributes =
            BTreeMap::from_iter(attributes.map(|(key, value)| (key.to_owned(), value.to_owned())));
        self.events.publish(Kind::Network, action, id, attributes);
    }
}

fn readable<T>(record: Result<T, Error>) -> Option<T> {
    record
        .inspect_err(|error| {
            tracing::error!(error = with_causes(error), "ignoring a record of local networks");
        })
        .ok()
}
