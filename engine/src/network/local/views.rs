//! Answers questions about networks and about the networking of containers.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use netdriver::SandboxKey;

use super::container::{EndpointConfig, Lease};
use super::endpoint_rules::canonical;
use super::network::{BRIDGE, HOST, Network, is_built_in};
use super::sandbox::{Layout, Sandbox};
use super::state::Slot;
use super::{Error, LocalNetworks};
use crate::network_config::PortForward;

/// The networking of a container at one moment.
#[derive(Debug, Clone, Default)]
pub struct ContainerState {
    /// The path of the namespace, while the container has one of its own.
    pub sandbox: Option<PathBuf>,
    pub endpoints: Vec<EndpointState>,
    /// The ports of the host that lead to the container.
    pub ports: Vec<PortForward>,
}

#[derive(Debug, Clone, Default)]
pub struct EndpointState {
    /// Its `network` is the network's name.
    pub config: EndpointConfig,
    /// Empty if no network of this machine has the name, and the container is not started on one of the swarm.
    pub network_id: String,
    /// None while the container is not started.
    pub lease: Option<Lease>,
    pub dns_names: Vec<String>,
}

/// A container that runs on a network.
#[derive(Debug, Clone)]
pub struct Attached {
    pub id: String,
    pub name: String,
    pub lease: Lease,
}

impl LocalNetworks {
    /// In the order of their names.
    pub fn list(&self) -> Vec<Arc<Network>> {
        self.shared.state.lock().networks.values().map(|entry| entry.network.clone()).collect()
    }

    /// Finds a network by its id, else by its name, else by the beginning of its id.
    pub fn find(&self, wanted: &str) -> Result<Arc<Network>, Error> {
        Ok(self.shared.state.lock().find_by_id_first(wanted)?.network.clone())
    }

    /// Returns whether two names, ids or beginnings of ids mean one network, which need not exist.
    pub fn is_same(&self, one: &str, other: &str) -> bool {
        let state = self.shared.state.lock();
        let [one, other] =
            [one, other].map(canonical).map(|it| state.find(it).map_or(it, |entry| entry.network.name()));
        one == other
    }

    pub fn attached(&self, network: &Network) -> Vec<Attached> {
        let state = self.shared.state.lock();
        let attached = state.members(network.name()).filter_map(|id| {
            let Slot { container, leases, .. } = state.containers.get(id)?;
            let lease = leases.as_ref()?.networks.get(network.name())?.clone();
            Some(Attached { id: id.clone(), name: container.name.clone(), lease })
        });
        attached.collect()
    }

    /// Returns whether a container runs on the network.
    pub fn is_in_use(&self, network: &Network) -> bool {
        self.shared.state.lock().members(network.name()).next().is_some()
    }

    /// The path that the container's namespace has when it exists; none if the container is on the host's network.
    pub fn sandbox_path(&self, id: &str) -> Option<PathBuf> {
        let is_on_host =
            self.shared.state.lock().containers.get(id).is_some_and(|slot| slot.container.is_on(HOST));
        (!is_on_host).then(|| self.shared.kernel.sandbox_path(&SandboxKey::new(id)))
    }

    /// None while the container is not started.
    pub fn sandbox(&self, id: &str) -> Option<Sandbox> {
        let netns = self.sandbox_path(id);
        let state = self.shared.state.lock();
        let Slot { container, leases, .. } = state.containers.get(id)?;
        Some(Layout::new(&state, container, leases.as_ref()?).to_sandbox(netns))
    }

    /// The host's address on the default bridge; none until that is in use.
    pub fn default_gateway(&self) -> Option<IpAddr> {
        let state = self.shared.state.lock();
        let bridge = state.networks.get(BRIDGE).filter(|_| state.is_bridge_in_use)?;
        bridge.network.spec.pools.iter().filter_map(|pool| pool.gateway).find(IpAddr::is_ipv4)
    }

    /// The state of an unknown container is empty.
    pub fn describe(&self, id: &str) -> ContainerState {
        let netns = self.sandbox_path(id);
        let state = self.shared.state.lock();
        let Some(Slot { container, leases, .. }) = state.containers.get(id) else {
            return ContainerState::default();
        };
        let endpoints = container.endpoints.iter().map(|endpoint| {
            let (network, config) = (endpoint.network(), &endpoint.config);
            let lease = leases.as_ref().and_then(|leases| leases.networks.get(network));
            let of_swarm = lease.and_then(|lease| Some(lease.overlay.as_ref()?.network.id.to_string()));
            let of_machine = || Some(state.networks.get(network)?.network.id.clone());
            EndpointState {
                config: config.clone(),
                network_id: of_swarm.or_else(of_machine).unwrap_or_default(),
                lease: lease.cloned(),
                dns_names: if is_built_in(network) { Vec::new() } else { container.dns_names(id, config) },
            }
        });
        ContainerState {
            sandbox: netns.filter(|_| leases.is_some()),
            endpoints: endpoints.collect(),
            ports: leases
                .as_ref()
                .map(|leases| Layout::new(&state, container, leases).published_ports())
                .unwrap_or_default(),
        }
    }
}
