//! Services: their names, routes and ports in the mesh are unique, and the networks, secrets and configs that they name
//! exist.

use std::collections::BTreeSet;

use proto::capabilities::Capability;
use proto::model::{
    DataId, JobState, Mode, NetworkId, Policy, PolicyRule, Port, PortConfig, Selector, Service, Text,
    VirtualIp,
};

use super::{Check, Rules, data};
use crate::state::object::{Kind, Object, ObjectId};
use crate::state::tables::addresses::HeldAddress;
use crate::state::tables::task_memory::TaskMemory;
use crate::state::tables::{Tables, dns_name};
use crate::state::violation::{AddressOwner, Violation};

/// The networks in the spec of the service, those on which it has a virtual address, and that of its ports.
pub(in crate::state::tables) fn networks(service: &Service) -> impl Iterator<Item = &NetworkId> {
    let requested = service.spec.task.networks.iter().map(|config| &config.network);
    requested
        .chain(service.endpoint.virtual_ips.iter().map(|vip| &vip.network))
        .chain(&service.endpoint.ingress)
}

fn needed_services(service: &Service) -> impl Iterator<Item = Text> {
    let dependencies = service.spec.dependencies.iter().map(|dependency| &dependency.service);
    dependencies.chain(&service.spec.task.network_owner).map(|name| name.as_str().into())
}

fn ports(service: &Service) -> impl Iterator<Item = (Port, &PortConfig)> {
    service.endpoint.ports.iter().filter_map(|config| Some((config.port()?, config)))
}

/// The versions of secrets and configs in the spec, and those that a rollback needs.
fn data_versions(service: &Service) -> impl Iterator<Item = DataId> {
    std::iter::once(&service.spec).chain(&service.previous_spec).flat_map(|spec| data::versions(&spec.task))
}

/// A version that is new to the service must be the present one: no later update would bring the service along.
fn check_data(service: &Service, before: Option<&Service>, tables: &Tables) -> Check {
    let old: BTreeSet<DataId> = before.into_iter().flat_map(data_versions).collect();
    let is_present = |id: &DataId| tables.data_object(id).is_some_and(|version| !version.is_retired);
    match data_versions(service).find(|id| !old.contains(id) && !is_present(id)) {
        Some(missing) => Err(Violation::Missing { missing: missing.into(), by: ObjectId::from(&service.id) }),
        None => Ok(()),
    }
}

fn follows_nodes(service: &Service) -> bool {
    match service.spec.mode {
        Mode::Replicated { .. } => service.spec.rebalance_on_join,
        Mode::Global => true,
        Mode::ReplicatedJob { .. } => false,
        Mode::GlobalJob => service.job_status.as_ref().is_some_and(|run| run.state == JobState::Running),
    }
}

impl Rules for Service {
    fn held_addresses(&self) -> Vec<HeldAddress> {
        let held = |vip: &VirtualIp| HeldAddress {
            network: vip.network.clone(),
            address: vip.addr,
            owner: AddressOwner::Service(self.id.clone()),
            is_allocated: true,
        };
        self.endpoint.virtual_ips.iter().map(held).collect()
    }

    fn add_to_indexes(&self, tables: &mut Tables) {
        tables.service_names.insert((dns_name(self.name()), self.id.clone()));
        tables.task_memory += TaskMemory::of(&self.spec);
        tables.policy_count += usize::from(self.has_policy());
        for network in self.protected_networks() {
            tables.protected_services.insert(network, self.id.clone());
        }
        for (position, route) in self.spec.routes.iter().enumerate() {
            tables.routes.insert(&route.host, (self.id.clone(), position));
        }
        for network in networks(self) {
            tables.services_by_network.insert(network, self.id.clone());
        }
        for (port, config) in ports(self) {
            tables.ports.insert(&port, (config.mode, self.id.clone(), config.host_ip));
        }
        for version in data_versions(self) {
            tables.data.services.insert(&version, self.id.clone());
        }
        for name in needed_services(self) {
            tables.dependents.insert(&name, self.id.clone());
        }
        if follows_nodes(self) {
            tables.services_that_follow_nodes.insert(self.id.clone());
        }
        if self.one_off.is_some() {
            tables.one_offs.insert(self.id.clone());
        }
    }

    fn remove_from_indexes(&self, tables: &mut Tables) {
        tables.service_names.remove(&(dns_name(self.name()), self.id.clone()));
        tables.task_memory -= TaskMemory::of(&self.spec);
        tables.policy_count -= usize::from(self.has_policy());
        for network in self.protected_networks() {
            tables.protected_services.remove(network, &self.id);
        }
        for (position, route) in self.spec.routes.iter().enumerate() {
            tables.routes.remove(&route.host, &(self.id.clone(), position));
        }
        for network in networks(self) {
            tables.services_by_network.remove(network, &self.id);
        }
        for (port, config) in ports(self) {
            tables.ports.remove(&port, &(config.mode, self.id.clone(), config.host_ip));
        }
        for version in data_versions(self) {
            tables.data.services.remove(&version, &self.id);
        }
        for name in needed_services(self) {
            tables.dependents.remove(&name, &self.id);
        }
        tables.services_that_follow_nodes.remove(&self.id);
        tables.one_offs.remove(&self.id);
    }

    fn check_unique(&self, tables: &Tables) -> Check {
        if let Some(by) = tables.service_by_name(self.name()) {
            return Err(Violation::NameTaken {
                kind: Kind::Service,
                name: self.name().into(),
                by: ObjectId::from(&by.id),
            });
        }
        for route in &self.spec.routes {
            if let Some((by, _)) = tables.route_conflict(&self.id, route) {
                return Err(Violation::RouteTaken { route: route.location(), by: by.name().into() });
            }
        }
        // Version 0.2 ignores the address here. An entry must have the same result on its managers, and when its log is
        // replayed.
        let can_share = || tables.managers().all(|manager| manager.can(Capability::SharedPorts));
        for (port, config) in ports(self) {
            let claimed = PortConfig { host_ip: config.host_ip.filter(|_| can_share()), ..config.clone() };
            if let Some(by) = tables.port_conflict(&self.id, &claimed) {
                return Err(Violation::PortTaken { port: port.to_string(), by: by.name().into() });
            }
        }
        Ok(())
    }

    fn check_references(&self, before: Option<&Object>, tables: &Tables) -> Check {
        let before = before.and_then(Object::as_service);
        check_data(self, before.map(|before| &**before), tables)?;
        let is_old =
            |id: &NetworkId| before.is_some_and(|before| networks(before).any(|network| network == id));
        match networks(self).find(|id| !is_old(id) && tables.network(id).is_none()) {
            Some(missing) => {
                Err(Violation::Missing { missing: missing.into(), by: ObjectId::from(&self.id) })
            }
            None => Ok(()),
        }
    }
}

impl Tables {
    /// The jobs of one-off tasks.
    pub fn one_offs(&self) -> impl Iterator<Item = &Service> {
        self.one_offs.iter().filter_map(|id| self.service(id).map(|job| &**job))
    }

    /// The inbound rules that nodes enforce for a service. A rule that names a service also admits its one-off tasks.
    pub fn inbound_policy(&self, service: &Service) -> Policy {
        let mut policy = service.spec.inbound.clone();
        for job in self.one_offs() {
            let Some(one_off) = &job.one_off else { continue };
            let origin = Selector::Service(one_off.origin.to_ascii_lowercase());
            for rule in service.spec.inbound.rules.iter().filter(|rule| rule.peer == origin) {
                let peer = Selector::Service(job.name().to_ascii_lowercase());
                policy.rules.push(PolicyRule { peer, ports: rule.ports });
            }
        }
        policy
    }

    /// The services whose inbound rules hold on the network.
    pub fn protected_services(&self, network: &NetworkId) -> impl Iterator<Item = &Service> {
        self.protected_services
            .get(network)
            .into_iter()
            .flatten()
            .filter_map(|id| self.service(id).map(|it| &**it))
    }

    /// Returns whether all nodes on the network must check their tasks' packets.
    pub fn has_policy(&self, network: &NetworkId) -> bool {
        self.protected_services.get(network).is_some()
            || self.network(network).is_some_and(|it| it.spec.has_policy())
    }

    pub fn has_any_policy(&self) -> bool {
        self.policy_count > 0 || self.networks.has_any_policy()
    }
}
