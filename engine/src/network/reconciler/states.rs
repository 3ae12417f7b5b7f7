//! Copies of the reconciler's state, for diagnosis and for tasks that wait for their dependencies.

use netdriver::{SandboxKey, Services};
use proto::model::NetworkId;

use super::Reconciler;
use crate::endpoints::NetworkEndpoints;
use crate::network::desired_state::Underlay;
use crate::network::subtraction::{Cause, Subtraction};
use crate::network_config::NetworkConfig;

/// The state that this node's networking has for one task.
#[derive(Debug, Clone)]
pub struct SandboxState {
    pub network: NetworkConfig,
    pub underlay: Option<Underlay>,
    /// The directory of the requested network.
    pub directory: Option<NetworkState>,
}

/// The directory of one network, as the managers sent it.
#[derive(Debug, Clone)]
pub struct NetworkState {
    pub index: u64,
    pub endpoints: NetworkEndpoints,
    /// The same without what this node has subtracted.
    pub usable: NetworkEndpoints,
    /// The endpoints that the kernel has so far.
    pub in_kernel: NetworkEndpoints,
    pub services: Services,
}

impl Reconciler {
    pub(super) fn sandbox_state(
        &self,
        sandbox: &SandboxKey,
        network: Option<&NetworkId>,
    ) -> Option<SandboxState> {
        Some(SandboxState {
            network: self.desired.sandbox(sandbox)?.clone(),
            underlay: self.desired.underlay,
            directory: network.and_then(|network| self.network_state(network)),
        })
    }

    pub(super) fn subtractions(&self) -> Vec<Subtraction> {
        let mut subtractions = self.desired.directory.subtractions();
        for subtraction in subtractions.iter_mut().filter(|it| it.cause == Cause::Withdrawn) {
            if self.desired.sandbox(&subtraction.task.as_str().into()).is_none() {
                subtraction.cause = Cause::Ended;
            }
        }
        subtractions
    }

    pub(super) fn network_states(&self) -> Vec<(String, NetworkState)> {
        let networks = self.desired.networks().into_values().filter(|network| !network.ingress);
        networks
            .filter_map(|network| Some((network.name.clone(), self.network_state(&network.id)?)))
            .collect()
    }

    fn network_state(&self, network: &NetworkId) -> Option<NetworkState> {
        let directory = &self.desired.directory;
        Some(NetworkState {
            index: directory.index(network)?,
            endpoints: directory.endpoints(network)?.clone(),
            usable: directory.usable(network)?.clone(),
            in_kernel: self.in_kernel.get(network).cloned().unwrap_or_default(),
            services: directory.services(network),
        })
    }
}
