//! Serves each client what it can understand. See `docs/internals/capabilities.md`.
//!
//! A released client skips the fields that it does not know, but fails on a newer value in a field that it knows. So
//! it gets every object without such values, and may make every change that does not lose them.
//!
//! Invariant: no object is hidden from a client, and no client removes a setting because it does not know it.

mod executable;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use identity::Connection;
use proto::capabilities::{Capabilities, Capability};
use proto::model::{Mode, Network, ScaleMetric, Service, ServiceSpec, StackSpec, StorageSpec};
use proto::wire;
use raft_store::Tables;
use tonic::Request;

pub(super) use self::executable::Executables;
use crate::error::Error;
use crate::rules::capabilities::needs;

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

    pub fn service(self, service: &Service) -> wire::Service {
        let mut shown = wire::Service::from(service);
        let specs = shown.spec.iter_mut().chain(shown.previous_spec.as_deref_mut());
        for (shown, spec) in specs.zip(std::iter::once(&service.spec).chain(&service.previous_spec)) {
            self.hide_job(shown, spec);
            self.hide_ports(shown.endpoint.as_mut());
            self.hide_resources(shown.task.as_mut());
            self.hide_route_options(shown, spec);
            self.hide_request_targets(shown);
            self.hide_rule_messages(shown);
        }
        self.hide_ports(shown.endpoint.as_mut().and_then(|endpoint| endpoint.spec.as_mut()));
        shown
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
        let missing = self.0.lacks(needs::to_update_service(current));
        missing.map_or(Ok(()), |missing| Err(must_upgrade("service", &current.annotations.name, missing)))
    }

    /// Refuses a deploy that would drop settings which the client cannot have read from its project.
    pub fn check_deploy(self, tables: &Tables, name: &str, next: &StackSpec) -> Result<(), Error> {
        // Every release that deploys stacks says so. Any other program is responsible for what it sends.
        let Some(stack) = tables.stacks().by_name(name).filter(|_| self.can(Capability::Stacks)) else {
            return Ok(());
        };

        let deployed =
            next.services.iter().filter_map(|it| tables.services().by_name(&it.spec.annotations.name));
        for service in deployed.filter(|service| service.member_of() == Some(name)) {
            self.check_update(&service.spec)?;
        }

        let revision = tables.revisions().get(&stack.revision_id(stack.rollout.number));
        let has_storage = revision.is_some_and(|revision| revision.spec.storage != StorageSpec::default());
        if has_storage && !self.can(Capability::VolumeCopies) {
            return Err(must_upgrade("stack", name, Capability::VolumeCopies));
        }
        Ok(())
    }

    /// A job looks like a service with as many tasks.
    fn hide_job(self, shown: &mut wire::ServiceSpec, spec: &ServiceSpec) {
        let mode = match spec.mode {
            _ if self.can(Capability::Jobs) => return,
            Mode::ReplicatedJob { completions, .. } => Mode::Replicated { replicas: completions },
            Mode::GlobalJob => Mode::Global,
            mode => mode,
        };
        shown.mode = Some(mode.into());
    }

    /// Leaves out the whole route, which would look unprotected without its options.
    fn hide_route_options(self, shown: &mut wire::ServiceSpec, spec: &ServiceSpec) {
        if self.knows_only(Capability::Routes, Capability::RouteOptions) {
            shown.set_routes(&Vec::from_iter(spec.routes.iter().filter(|route| route.is_basic()).cloned()));
        }
    }

    fn hide_request_targets(self, shown: &mut wire::ServiceSpec) {
        if let Some(autoscale) = &mut shown.autoscale
            && self.knows_only(Capability::Autoscaling, Capability::RouteTraffic)
        {
            autoscale.targets.retain(|target| ScaleMetric::from(target.metric()) != ScaleMetric::Requests);
        }
    }

    /// Returns whether the client reads a field, and would fail on its newer values.
    const fn knows_only(self, field: Capability, values: Capability) -> bool {
        self.can(field) && !self.can(values)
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

fn must_upgrade(kind: &str, name: &str, missing: Capability) -> Error {
    Error::Precondition(format!("{kind} {name:?} needs a client that knows {missing}: upgrade swarmctl"))
}
