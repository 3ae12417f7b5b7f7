//! Plans networks first, then services, then tasks in the order of their creation.

use std::collections::{BTreeSet, HashMap};

use ipnet::IpNet;
use proto::model::{
    Attachment, AttachmentConfig, Endpoint, EndpointMode, Family, Network, NetworkId, NetworkState, Service,
    ServiceId, Task, VirtualIp,
};
use raft_store::Tables;

use super::networks::NetworkAllocator;
use super::{Action, INPUT_STATE, Item, is_waiting, mesh};
use crate::infra::reconcile::WorkItems;
use crate::rules::addresses::AddressAllocator;
use crate::rules::tasks::allocation::without_virtual_ips;
use crate::rules::tasks::slot_addresses;

pub(super) fn plan(view: &Tables, items: &WorkItems<Item>) -> Vec<Action> {
    let worklist = match items {
        WorkItems::All => Worklist::all(view),
        WorkItems::Only(items) => Worklist::of(view, items),
    };
    let mut planner = Planner::new(view, &worklist.tasks);
    for network in worklist.networks {
        // If the network cannot be allocated, the tasks that need it say why.
        let _ = planner.network(network);
    }
    for service in worklist.services {
        if let Some(service) = view.service(service) {
            let _ = planner.endpoint(service);
        }
    }
    let mut tasks: Vec<&Task> = worklist.tasks;
    tasks.sort_by_key(|task| (task.meta.created_at, &task.service, task.slot, &task.id));
    tasks.dedup_by_key(|task| &task.id);
    tasks.into_iter().for_each(|task| planner.task(task));
    if worklist.has_mesh {
        planner.actions.extend(mesh::plan(view));
    }
    planner.actions
}

/// The objects to plan.
#[derive(Default)]
struct Worklist<'a> {
    networks: BTreeSet<&'a NetworkId>,
    services: BTreeSet<&'a ServiceId>,
    tasks: Vec<&'a Task>,
    has_mesh: bool,
}

impl<'a> Worklist<'a> {
    fn all(view: &'a Tables) -> Self {
        Self {
            networks: view.networks().iter().map(|network| &network.id).collect(),
            services: view.services().iter().map(|service| &service.id).collect(),
            tasks: view.tasks().waiting().in_state(INPUT_STATE).map(|task| &**task).collect(),
            has_mesh: true,
        }
    }

    fn of(view: &'a Tables, items: &'a BTreeSet<Item>) -> Self {
        let mut worklist = Self::default();
        for item in items {
            match item {
                Item::Network(id) => {
                    worklist.networks.insert(id);
                    worklist.services.extend(view.services().by_network(id).map(|service| &service.id));
                }
                Item::Service(id) => {
                    worklist.services.insert(id);
                    worklist
                        .tasks
                        .extend(view.tasks().waiting().by_service(id, INPUT_STATE).map(|task| &**task));
                }
                Item::Mesh => worklist.has_mesh = true,
                Item::Task(id) => {
                    worklist.tasks.extend(view.task(id).map(|task| &**task).filter(|task| is_waiting(task)));
                }
            }
        }
        if !worklist.networks.is_empty() {
            let networks = &worklist.networks;
            let needs_one = |task: &&Task| task.spec.networks.iter().any(|it| networks.contains(&it.network));
            worklist
                .tasks
                .extend(view.tasks().waiting().in_state(INPUT_STATE).map(|task| &**task).filter(needs_one));
        }
        worklist
    }
}

struct Planner<'a> {
    view: &'a Tables,
    actions: Vec<Action>,
    network_allocator: NetworkAllocator<'a>,
    /// The networks planned so far: their addresses, or why they cannot be used.
    networks: HashMap<NetworkId, Result<AddressAllocator<'a>, String>>,
    /// The services whose tasks are part of this plan.
    services_with_tasks: BTreeSet<&'a ServiceId>,
    /// The endpoint of each such service that was planned so far, or why it lacks an address.
    endpoints: HashMap<ServiceId, Result<Endpoint, String>>,
}

impl<'a> Planner<'a> {
    fn new(view: &'a Tables, tasks: &[&'a Task]) -> Self {
        Self {
            view,
            actions: Vec::new(),
            network_allocator: NetworkAllocator::new(view),
            networks: HashMap::new(),
            services_with_tasks: tasks.iter().map(|task| &task.service).collect(),
            endpoints: HashMap::new(),
        }
    }

    /// Returns the addresses of the network, after allocating the network itself if that has not happened yet.
    fn network(&mut self, id: &NetworkId) -> Result<&mut AddressAllocator<'a>, String> {
        if !self.networks.contains_key(id) {
            let addresses = self.open(id);
            self.networks.insert(id.clone(), addresses);
        }
        let addresses = self.networks.get_mut(id).expect("was inserted just now");
        addresses.as_mut().map_err(|reason| reason.clone())
    }

    fn open(&mut self, id: &NetworkId) -> Result<AddressAllocator<'a>, String> {
        let view = self.view;
        let network = view.networks().get(id).ok_or_else(|| format!("network {id} does not exist"))?;
        let state = match &network.state {
            Some(state) => state.clone(),
            None if network.spec.is_config_only() => {
                return Err(format!("network {} only holds settings for other networks", network.name()));
            }
            None => self.allocate(network)?,
        };
        Ok(AddressAllocator::new(view, &network.id, network.name(), state))
    }

    fn allocate(&mut self, network: &Network) -> Result<NetworkState, String> {
        let state = self.network_allocator.allocate(network)?;
        self.actions.push(Action::AllocateNetwork { network: network.id.clone(), state: state.clone() });
        Ok(state)
    }

    /// Returns the service's endpoint, with one virtual address for each overlay and family, and plans an update of it
    /// if the service has another one.
    fn endpoint(&mut self, service: &Service) -> Result<Endpoint, String> {
        if let Some(endpoint) = self.endpoints.get(&service.id) {
            return endpoint.clone();
        }
        let mut endpoint = without_virtual_ips(service);
        let mut first_failure = None;
        if service.spec.endpoint == EndpointMode::Vip {
            for config in &service.spec.task.networks {
                let added = self.add_virtual_ips(service, &config.network, &mut endpoint.virtual_ips);
                if let Err(reason) = added {
                    first_failure.get_or_insert(format!(
                        "{reason}, for the virtual address of service {}",
                        service.name()
                    ));
                }
            }
        }
        if endpoint != service.endpoint {
            let (service, spec_version) = (service.id.clone(), service.spec_version);
            self.actions.push(Action::SetEndpoint { service, spec_version, endpoint: endpoint.clone() });
        }
        let outcome = first_failure.map_or(Ok(endpoint), Err);
        // Only tasks ask again, and a full pass should not hold a copy of every endpoint in the swarm.
        if self.services_with_tasks.contains(&service.id) {
            self.endpoints.insert(service.id.clone(), outcome.clone());
        }
        outcome
    }

    fn add_virtual_ips(
        &mut self,
        service: &Service,
        id: &NetworkId,
        virtual_ips: &mut Vec<VirtualIp>,
    ) -> Result<(), String> {
        // Other machines share the link of a node-local driver, and no device would answer them at a virtual address.
        if self.view.networks().get(id).is_some_and(|network| network.spec.is_node_local()) {
            return Ok(());
        }
        let addresses = self.network(id)?;
        let held = service.endpoint.virtual_ips.iter().filter(|vip| vip.network == *id);
        for family in Family::ALL {
            let subnets: Vec<IpNet> = addresses.subnets(family).map(|subnet| subnet.net).collect();
            if subnets.is_empty() {
                continue;
            }
            let vip = match held.clone().find(|vip| subnets.contains(&vip.addr.trunc())) {
                Some(vip) => vip.clone(),
                None => VirtualIp {
                    network: id.clone(),
                    addr: addresses.take_any(family, &format!("service {}", service.name()))?,
                },
            };
            virtual_ips.push(vip);
        }
        Ok(())
    }

    fn task(&mut self, task: &Task) {
        // A task without its service is about to be removed.
        let Some(service) = self.view.service(&task.service) else { return };
        let endpoint = self.endpoint(service);
        match endpoint.and_then(|endpoint| Ok((self.attachments(service, task, &endpoint)?, endpoint))) {
            Ok((attachments, mut endpoint)) => {
                endpoint.has_policy =
                    attachments.iter().any(|it| self.view.network_usage().has_policy(&it.network));
                self.actions.push(Action::AttachTask { task: task.id.clone(), attachments, endpoint });
            }
            Err(reason) if reason != task.status.err => {
                self.actions.push(Action::SetReason { task: task.id.clone(), reason });
            }
            Err(_) => {}
        }
    }

    /// Returns the task's attachments to all of its networks, and last to that of its ports. If one fails, the addresses of the others are released.
    fn attachments(
        &mut self,
        service: &Service,
        task: &Task,
        endpoint: &Endpoint,
    ) -> Result<Vec<Attachment>, String> {
        let mut attachments = Vec::with_capacity(task.spec.networks.len());
        let holder = format!("task {}", task.annotations.name);
        let ingress = endpoint.ingress.clone().map(|network| AttachmentConfig {
            network,
            aliases: Vec::new(),
            addresses: Vec::new(),
            options: Default::default(),
        });
        let keeps_addresses = slot_addresses::are_kept(self.view, service);
        for config in task.spec.networks.iter().chain(&ingress) {
            let kept = keeps_addresses
                .then(|| slot_addresses::available(self.view, task, &config.network))
                .flatten();
            let kept = kept.map(|addresses| Vec::from_iter(addresses.iter().map(ToString::to_string)));

            let taken = self.network(&config.network).and_then(|addresses| {
                // Another task of the slot may have got them in this plan.
                let inherited = kept.and_then(|kept| addresses.take(&kept, &holder).ok());
                inherited.map_or_else(|| addresses.take(&config.addresses, &holder), Ok)
            });
            match taken {
                Ok(addresses) => attachments.push(attachment(config, addresses)),
                Err(reason) => {
                    attachments.iter().for_each(|attachment| self.release(attachment));
                    return Err(reason);
                }
            }
        }
        Ok(attachments)
    }

    fn release(&mut self, attachment: &Attachment) {
        if let Ok(addresses) = self.network(&attachment.network) {
            addresses.release(&attachment.addresses);
        }
    }
}

fn attachment(config: &AttachmentConfig, addresses: Vec<IpNet>) -> Attachment {
    Attachment {
        network: config.network.clone(),
        addresses,
        aliases: config.aliases.clone(),
        options: config.options.clone(),
    }
}
