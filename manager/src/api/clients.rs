//! Serves each client what it can understand.
//!
//! `swarmctl` 0.1 fails on a whole list if one object in it has a feature that it does not know. So a client gets objects
//! without the parts for which it lacks the capability, and may not update a service from such a view.
//!
//! Invariant: no client removes a setting because it does not know it.

mod executable;

use std::sync::Arc;

use identity::Connection;
use proto::capabilities::{Capabilities, Capability};
use proto::model::{Network, Service, ServiceSpec};
use proto::wire;
use tonic::Request;

pub(super) use self::executable::Executables;
use crate::error::Error;
use crate::objects::capabilities::needs;

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Client(Capabilities);

impl Client {
    /// A client that reports nothing is of version 0.2, or a program of somebody else, unless it is `swarmctl` 0.1.
    pub async fn of<T>(request: &Request<T>, executables: &Arc<Executables>) -> Self {
        if let Some(reported) = Capabilities::of_call(request.metadata()) {
            return Self(reported);
        }
        match Connection::of(request.extensions()).and_then(|connection| connection.pid) {
            Some(pid) if executables.is_swarmctl_0_1(pid).await => Self(Capabilities::CLIENT_0_1),
            _ => Self(Capabilities::VERSION_0_2),
        }
    }

    pub const fn can(self, capability: Capability) -> bool {
        self.0.has(capability)
    }

    /// Fails for a service that no view would describe truthfully.
    pub fn service(self, service: &Service) -> Result<wire::Service, Error> {
        if service.spec.mode.is_job() && !self.can(Capability::Jobs) {
            return Err(must_upgrade(&service.spec, Capability::Jobs));
        }
        let mut shown = wire::Service::from(service);
        for spec in shown.spec.iter_mut().chain(shown.previous_spec.as_deref_mut()) {
            self.hide_ports(spec.endpoint.as_mut());
            self.hide_resources(spec.task.as_mut());
            self.hide_rule_messages(spec);
        }
        self.hide_ports(shown.endpoint.as_mut().and_then(|endpoint| endpoint.spec.as_mut()));
        Ok(shown)
    }

    pub fn task(self, mut task: wire::Task) -> wire::Task {
        self.hide_resources(task.spec.as_mut());
        task
    }

    pub fn network(self, network: &Network) -> wire::Network {
        let mut shown = wire::Network::from(network);
        if let Some(spec) = &mut shown.spec {
            spec.ingress &= self.can(Capability::RoutingMesh);
        }
        if network.spec.is_node_local() && !self.can(Capability::NodeLocalNetworks) {
            shown.driver_state = None;
        }
        shown
    }

    /// Refuses to replace `current` if the client's copy of it is incomplete.
    pub fn check_update(self, current: &ServiceSpec) -> Result<(), Error> {
        self.0
            .lacks(needs::to_store_service(current))
            .map_or(Ok(()), |lacks| Err(must_upgrade(current, lacks)))
    }

    fn hide_ports(self, endpoint: Option<&mut wire::EndpointSpec>) {
        if let Some(endpoint) = endpoint.filter(|_| !self.can(Capability::PublishedPorts)) {
            endpoint.ports.clear();
        }
    }

    /// A client that keeps unknown fields would send them back unchanged, beside the texts that it has edited.
    fn hide_rule_messages(self, spec: &mut wire::ServiceSpec) {
        if self.can(Capability::RuleMessages) {
            return;
        }

        spec.route_specs.clear();
        let egress = spec.task.as_mut().and_then(|task| task.egress.as_mut());
        spec.inbound.iter_mut().chain(egress).for_each(|policy| policy.rule_specs.clear());
    }

    fn hide_resources(self, task: Option<&mut wire::TaskSpec>) {
        let Some(resources) = task.and_then(|task| task.resources.as_mut()) else { return };
        if !self.can(Capability::Swap) {
            resources.swap_bytes = None;
            resources.memory_swappiness = None;
        }
        if let Some(reserved) = &mut resources.reservations
            && !self.can(Capability::GenericResources)
        {
            reserved.generic.clear();
        }
    }
}

fn must_upgrade(spec: &ServiceSpec, missing: Capability) -> Error {
    let name = &spec.annotations.name;
    Error::Precondition(format!("service {name:?} needs a client that knows {missing}: upgrade swarmctl"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::service;

    #[test]
    fn an_earlier_client_gets_routes_and_rules_only_as_texts() {
        let mut stored = service(1, &[]);
        let spec = Arc::make_mut(&mut stored.spec);
        spec.routes.push("shop.test:80".parse().unwrap());
        spec.inbound.rules.push("api:80".parse().unwrap());
        Arc::make_mut(&mut spec.task).egress.rules.push("any:443".parse().unwrap());
        stored.previous_spec = Some(Arc::clone(&stored.spec));

        let earlier = Capabilities::OWN.iter().filter(|it| *it != Capability::RuleMessages).collect();
        for (capabilities, messages) in [(Capabilities::OWN, 1), (earlier, 0)] {
            let shown = Client(capabilities).service(&stored).unwrap();

            for spec in [shown.spec.unwrap(), *shown.previous_spec.unwrap()] {
                assert_eq!(ServiceSpec::try_from(spec.clone()).unwrap(), *stored.spec);
                assert_eq!(spec.route_specs.len(), messages);
                assert_eq!(spec.inbound.unwrap().rule_specs.len(), messages);
                assert_eq!(spec.task.unwrap().egress.unwrap().rule_specs.len(), messages);
            }
        }
    }
}
