//! Services, indexed by what they claim (names, ports, routes) and by what they use (networks, secrets,
//! configs and other services).

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Deref;
use std::sync::Arc;

use imbl::OrdSet;
use ipnet::IpNet;
use proto::model::{
    DataId, HostName, JobState, Mode, NetworkId, Policy, PolicyRule, Port, PortConfig, PublishMode, Selector,
    Service, ServiceId, Text,
};

use super::index::Index;
use super::routes::Routes;
use super::table::Table;
use super::task_memory::TaskMemory;

#[derive(Clone, Default)]
#[cfg_attr(test, derive(PartialEq))]
pub struct Services {
    table: Table<Service>,
    /// By a hash of the name in lower case, which is smaller than the name. A hash can occur twice: by chance,
    /// or because earlier versions allowed names that differ only in case.
    by_dns_name: OrdSet<(u64, ServiceId)>,
    by_network: Index<NetworkId, ServiceId>,
    /// By the name of the service that they depend on, or whose network namespace they join.
    dependents: Index<Text, ServiceId>,
    following_nodes: OrdSet<ServiceId>,
    one_offs: OrdSet<ServiceId>,
    /// The services that publish each port, with the mode and the `host_ip`. Mesh ports come first.
    ports: Index<Port, (PublishMode, ServiceId, Option<IpNet>)>,
    /// The routes of each host name, as a service and a position in its spec.
    routes: Index<HostName, (ServiceId, usize)>,
    protected: Index<NetworkId, ServiceId>,
    /// The number of services that have a network policy.
    policy_count: usize,
    task_memory: TaskMemory,
    by_data: Index<DataId, ServiceId>,
}

impl Deref for Services {
    type Target = Table<Service>;

    fn deref(&self) -> &Self::Target {
        &self.table
    }
}

impl Services {
    pub fn by_name(&self, name: &str) -> Option<&Arc<Service>> {
        self.by_dns_name(name).find(|service| service.name() == name)
    }

    /// The services whose name is this one in any letter case.
    pub fn by_dns_name<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        let hash = name_hash(name);
        let name = Text::from(name);

        self.by_dns_name
            .range((hash, ServiceId::from(""))..)
            .take_while(move |(found, _)| *found == hash)
            .filter_map(|(_, id)| self.get(id))
            .filter(move |service| service.name().eq_ignore_ascii_case(name.as_str()))
    }

    /// Services with the network in their spec, that still have a virtual address on it, or whose ports it carries.
    pub fn by_network<'a>(&'a self, network: &NetworkId) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        self.by_network.values(network).filter_map(|id| self.get(id))
    }

    /// The services that publish the port, once for each of their addresses.
    pub fn by_port(&self, port: Port) -> impl Iterator<Item = &Service> {
        let holders = self.ports.values(&port);
        holders.filter_map(|(_, id, _)| self.get(id).map(Arc::as_ref))
    }

    /// Another service that keeps `service` from publishing `config`. Services can share a port on different addresses,
    /// or if both publish it in host mode.
    pub fn port_conflict(&self, service: &ServiceId, config: &PortConfig) -> Option<&Arc<Service>> {
        let holders = self.ports.values(&config.port()?);
        let (_, other, _) = holders
            .take_while(|(mode, ..)| config.is_in_mesh() || *mode == PublishMode::Ingress)
            .find(|(_, other, host_ip)| other != service && config.is_on(*host_ip))?;
        self.get(other)
    }

    /// The services that depend on the service with this name, or join its network namespace.
    pub fn dependents<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a ServiceId> + use<'a> {
        self.dependents.values(&name.into())
    }

    /// Returns whether any service has [`dependents`](Self::dependents).
    pub fn has_dependents(&self) -> bool {
        !self.dependents.is_empty()
    }

    /// The services that may want a task on any node that becomes available.
    pub fn following_nodes(&self) -> impl Iterator<Item = &ServiceId> {
        self.following_nodes.iter()
    }

    /// The jobs of one-off tasks.
    pub fn one_offs(&self) -> impl Iterator<Item = &Service> {
        self.one_offs.iter().filter_map(|id| self.get(id).map(Arc::as_ref))
    }

    /// The memory for the tasks of all services.
    pub fn task_memory(&self) -> TaskMemory {
        self.task_memory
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
    pub fn protected_on(&self, network: &NetworkId) -> impl Iterator<Item = &Service> {
        self.protected.values(network).filter_map(|id| self.get(id).map(Arc::as_ref))
    }

    pub(super) fn has_policy_on(&self, network: &NetworkId) -> bool {
        self.protected.get(network).is_some()
    }

    pub(super) fn has_any_policy(&self) -> bool {
        self.policy_count > 0
    }

    pub(super) fn routes(&self) -> Routes<'_> {
        Routes { services: &self.table, by_host: &self.routes }
    }

    /// The services that have this version of a secret or config in their spec, or in the previous one.
    pub(super) fn using_data<'a>(
        &'a self,
        version: &DataId,
    ) -> impl Iterator<Item = &'a ServiceId> + use<'a> {
        self.by_data.values(version)
    }

    pub(super) fn insert(&mut self, service: Arc<Service>) {
        self.add_to_indexes(&service);
        self.table.insert(service);
    }

    pub(super) fn remove(&mut self, id: &ServiceId) -> Option<Arc<Service>> {
        let service = self.table.remove(id)?;
        self.remove_from_indexes(&service);
        Some(service)
    }

    fn add_to_indexes(&mut self, service: &Service) {
        self.by_dns_name.insert((name_hash(service.name()), service.id.clone()));
        self.task_memory += TaskMemory::of(&service.spec);
        self.policy_count += usize::from(service.has_policy());

        for network in service.protected_networks() {
            self.protected.insert(network, service.id.clone());
        }
        for (position, route) in service.spec.routes.iter().enumerate() {
            self.routes.insert(&route.host, (service.id.clone(), position));
        }
        for network in networks(service) {
            self.by_network.insert(network, service.id.clone());
        }
        for (port, config) in ports(service) {
            self.ports.insert(&port, (config.mode, service.id.clone(), config.host_ip));
        }
        for version in data_versions(service) {
            self.by_data.insert(&version, service.id.clone());
        }
        for name in needed_services(service) {
            self.dependents.insert(&name, service.id.clone());
        }

        if follows_nodes(service) {
            self.following_nodes.insert(service.id.clone());
        }
        if service.one_off.is_some() {
            self.one_offs.insert(service.id.clone());
        }
    }

    fn remove_from_indexes(&mut self, service: &Service) {
        self.by_dns_name.remove(&(name_hash(service.name()), service.id.clone()));
        self.task_memory -= TaskMemory::of(&service.spec);
        self.policy_count -= usize::from(service.has_policy());

        for network in service.protected_networks() {
            self.protected.remove(network, &service.id);
        }
        for (position, route) in service.spec.routes.iter().enumerate() {
            self.routes.remove(&route.host, &(service.id.clone(), position));
        }
        for network in networks(service) {
            self.by_network.remove(network, &service.id);
        }
        for (port, config) in ports(service) {
            self.ports.remove(&port, &(config.mode, service.id.clone(), config.host_ip));
        }
        for version in data_versions(service) {
            self.by_data.remove(&version, &service.id);
        }
        for name in needed_services(service) {
            self.dependents.remove(&name, &service.id);
        }

        self.following_nodes.remove(&service.id);
        self.one_offs.remove(&service.id);
    }
}

fn name_hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.to_ascii_lowercase().hash(&mut hasher);
    hasher.finish()
}

/// The networks that the service's spec names, on which it has a virtual address, or that carry its ports.
pub(crate) fn networks(service: &Service) -> impl Iterator<Item = &NetworkId> {
    let requested = service.spec.task.networks.iter().map(|config| &config.network);
    requested
        .chain(service.endpoint.virtual_ips.iter().map(|vip| &vip.network))
        .chain(&service.endpoint.ingress)
}

fn needed_services(service: &Service) -> impl Iterator<Item = Text> {
    let dependencies = service.spec.dependencies.iter().map(|dependency| &dependency.service);
    dependencies.chain(service.spec.task.namespace_owner()).map(|name| name.as_str().into())
}

pub(crate) fn ports(service: &Service) -> impl Iterator<Item = (Port, &PortConfig)> {
    service.endpoint.ports.iter().filter_map(|config| Some((config.port()?, config)))
}

/// The versions of secrets and configs in the spec, and those that a rollback needs.
pub(crate) fn data_versions(service: &Service) -> impl Iterator<Item = DataId> {
    std::iter::once(&service.spec)
        .chain(&service.previous_spec)
        .flat_map(|spec| &spec.task.container.data_references)
        .map(|reference| reference.id.clone())
}

fn follows_nodes(service: &Service) -> bool {
    match service.spec.mode {
        Mode::Replicated { .. } => service.spec.rebalance_on_join,
        Mode::Global => true,
        Mode::ReplicatedJob { .. } => false,
        Mode::GlobalJob => service.job_status.as_ref().is_some_and(|run| run.state == JobState::Running),
    }
}
