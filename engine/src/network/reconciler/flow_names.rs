//! Says to which services the kernel's flows belong.

use std::collections::BTreeMap;

use netdriver::{FlowSource, Netns, SandboxKey};

use super::Reconciler;
use crate::network::flows::ledger::Names;
use crate::network_config::{NetworkConfig, network_key};

impl Reconciler {
    /// A network is left out while its directory may be older than the kernel's state.
    pub(super) fn take_flow_names(&mut self) -> BTreeMap<Netns, Names> {
        let departed = self.desired.directory.take_departed();
        let (desired, directory) = (&self.desired, &self.desired.directory);
        let networks =
            departed.into_iter().filter(|(id, _)| directory.is_received(id)).filter_map(|(id, departed)| {
                let name = desired.network(&id)?.name.clone();
                let names = Names::Network {
                    name,
                    own: directory.own().clone(),
                    endpoints: Box::new(directory.endpoints(&id)?.clone()),
                    departed,
                };
                Some((Netns::Network(network_key(&id)), names))
            });
        let mut services = std::mem::take(&mut self.departed);
        services.extend(desired.sandboxes().filter_map(|key| of_sandbox(key, desired.sandbox(key)?)));
        networks.chain([(Netns::Host, Names::Egress(services))]).collect()
    }
}

pub(super) fn of_sandbox(key: &SandboxKey, config: &NetworkConfig) -> Option<(FlowSource, String)> {
    config.egress.as_ref().map(|egress| (FlowSource::of_sandbox(key), egress.service.clone()))
}
