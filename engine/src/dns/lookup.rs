//! Finds the addresses of a name, and the name of an address, on the networks of one task.
//!
//! Pure. The networks are searched in the order of the task's interfaces, and the first one that knows the name
//! decides. A task of a stack searches them for the names of its own stack first, since many stacks have a `db`. A known
//! name always gets an answer here, even if no address belongs to it at the moment: another server would not know it, or
//! would give it another meaning.

use std::net::IpAddr;

use proto::model::{ServiceId, TaskId};

use super::container_name;
use super::zones::Zone;
use crate::endpoints::{Endpoint, NameOwner, NetworkEndpoints};

/// Chooses among the tasks of a service.
type Selection = fn(&Endpoint) -> bool;
const READY: Selection = |endpoint| endpoint.ready;
const READY_OR_STARTING: Selection = |endpoint| endpoint.ready || endpoint.starting;

/// With one of these prefixes, the name of a service means the addresses of its tasks instead of its virtual IP. The second
/// one is for members of a cluster, which must find each other before any of them is healthy.
const TASKS_PREFIXES: [(&str, Selection); 2] = [("tasks.", READY), ("all.tasks.", READY_OR_STARTING)];
/// The length of a short id, as in Docker: the first characters of a task's id, which are by default its host name.
pub const SHORT_ID: usize = 12;

#[derive(Debug)]
pub struct Lookup<'a> {
    /// The task that has sent the query.
    pub task: &'a TaskId,
    pub zones: Vec<Zone<'a>>,
}

/// The services and tasks among which a name is searched.
#[derive(Clone, Copy)]
enum Scope<'a> {
    Stack(&'a str),
    All,
}

impl Scope<'_> {
    fn owners<'a>(self, endpoints: &'a NetworkEndpoints, name: &str) -> impl Iterator<Item = &'a NameOwner> {
        endpoints.name_owners(name).filter(move |owner| match self {
            Self::Stack(stack) => endpoints.stack(owner) == Some(stack),
            Self::All => true,
        })
    }
}

/// The result of a reverse lookup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReverseName {
    Found(String),
    /// The address is in a subnet of the task's overlays, and no task or service has it.
    Unassigned,
    /// The address is outside the task's networks.
    Foreign,
}

/// The names that one task or container can resolve.
pub trait Names {
    /// The addresses of `name`, which is in lower case, in any order; none if no network knows the name.
    fn addresses(&self, name: &str) -> Option<Vec<IpAddr>>;

    /// Returns whether this address of `name` must come first in an answer.
    fn comes_first(&self, _name: &str, _address: IpAddr) -> bool {
        false
    }

    fn reverse_name(&self, address: IpAddr) -> ReverseName;
}

impl Names for Lookup<'_> {
    fn addresses(&self, name: &str) -> Option<Vec<IpAddr>> {
        let own = NameOwner::Task(self.task.clone());
        let stack = self.zones.iter().find_map(|zone| zone.endpoints.stack(&own));
        let scopes = || stack.map(Scope::Stack).into_iter().chain([Scope::All]);
        let unqualified = |scope| self.zones.iter().find_map(|zone| self.find(&zone.endpoints, name, scope));
        let qualified = |scope| {
            self.zones.iter().find_map(|zone| self.find(&zone.endpoints, without_network(name, zone)?, scope))
        };
        let of_container = |zone: &Zone<'_>| {
            let name = without_network(name, zone).unwrap_or(name);
            container_name::addresses(&zone.endpoints, name, self.task)
        };

        scopes()
            .find_map(unqualified)
            .or_else(|| scopes().find_map(qualified))
            .or_else(|| self.zones.iter().find_map(of_container))
    }

    /// A task of a stack that listens on its service's name, or checks its health there, takes the first address.
    fn comes_first(&self, name: &str, address: IpAddr) -> bool {
        let mut own = self.zones.iter().filter_map(|zone| zone.endpoints.get(self.task));
        !TASKS_PREFIXES.iter().any(|(prefix, _)| name.starts_with(prefix))
            && own.any(|own| !own.stack.is_empty() && own.peer.addresses.contains(&address))
    }

    fn reverse_name(&self, address: IpAddr) -> ReverseName {
        let found = self.zones.iter().find_map(|zone| {
            let name = self.name_of(&zone.endpoints, zone.endpoints.address_owner(address)?)?;
            Some(format!("{name}.{}", zone.network.name))
        });
        let is_in_subnet = || {
            // Other networks share their subnets with machines whose names only other servers know.
            let overlays = self.zones.iter().filter(|zone| zone.network.is_overlay());
            let mut subnets = overlays.flat_map(|zone| &zone.network.subnets);
            subnets.any(|subnet| subnet.net.contains(&address))
        };
        match found {
            Some(name) => ReverseName::Found(name),
            None if is_in_subnet() => ReverseName::Unassigned,
            None => ReverseName::Foreign,
        }
    }
}

impl Lookup<'_> {
    fn find(&self, endpoints: &NetworkEndpoints, name: &str, scope: Scope<'_>) -> Option<Vec<IpAddr>> {
        let of_tasks =
            |(prefix, selection)| task_addresses(endpoints, name.strip_prefix(prefix)?, scope, selection);
        if let Some(tasks) = TASKS_PREFIXES.into_iter().find_map(of_tasks) {
            return Some(tasks);
        }
        let (services, tasks): (Vec<_>, Vec<_>) =
            scope.owners(endpoints, name).partition(|owner| matches!(owner, NameOwner::Service(_)));
        // A host name may also be the name of a service, often the task's own one. Then clients mean the service and
        // its virtual IP, but the task itself means its own address.
        let own =
            tasks.iter().copied().find(|owner| matches!(owner, NameOwner::Task(task) if task == self.task));
        let owners = match own {
            Some(own) => vec![own],
            None if services.is_empty() => tasks,
            None => services,
        };
        if !owners.is_empty() {
            let addresses =
                Vec::from_iter(owners.iter().flat_map(|owner| self.addresses_of(endpoints, owner)));
            return Some(if addresses.is_empty() { stand_ins(endpoints, &owners) } else { addresses });
        }
        let (task, endpoint) = find_task(endpoints, name)?;
        Some(self.addresses_of_task(task, endpoint).to_vec())
    }

    fn addresses_of(&self, endpoints: &NetworkEndpoints, owner: &NameOwner) -> Vec<IpAddr> {
        match owner {
            NameOwner::Service(service) => self.addresses_of_service(endpoints, service),
            NameOwner::Task(task) => {
                let endpoint = endpoints.get(task);
                endpoint.map(|endpoint| self.addresses_of_task(task, endpoint).to_vec()).unwrap_or_default()
            }
        }
    }

    /// As under Compose, a task of a stack finds itself and the other replicas by its service's name. The virtual IP would
    /// refuse its health check until it is healthy, cannot be listened on, and hides the members of a cluster.
    fn addresses_of_service(&self, endpoints: &NetworkEndpoints, service: &ServiceId) -> Vec<IpAddr> {
        let own = endpoints.get(self.task).filter(|own| own.service == *service && !own.stack.is_empty());
        match (own, endpoints.virtual_ip(service)) {
            (Some(own), _) => {
                // A predecessor must not answer the health check of the task that is to replace it.
                let replicas = endpoints.of_service(service).map(|(_, endpoint)| endpoint);
                let others =
                    replicas.filter(|other| READY_OR_STARTING(other) && slot_name(other) != slot_name(own));
                others.flat_map(|other| &other.peer.addresses).chain(&own.peer.addresses).copied().collect()
            }
            (None, Some(virtual_ip)) => virtual_ip.addresses.clone(),
            (None, None) => {
                endpoints.backends(service, None).flat_map(|(_, it)| &it.peer.addresses).copied().collect()
            }
        }
    }

    /// A task finds itself from its start; others find it only when it is ready.
    fn addresses_of_task<'b>(&self, task: &TaskId, endpoint: &'b Endpoint) -> &'b [IpAddr] {
        if endpoint.ready || task == self.task { &endpoint.peer.addresses } else { &[] }
    }

    fn name_of<'b>(&self, endpoints: &'b NetworkEndpoints, owner: &NameOwner) -> Option<&'b str> {
        match owner {
            NameOwner::Service(service) => Some(&endpoints.virtual_ip(service)?.service_name),
            NameOwner::Task(task) => {
                let endpoint = endpoints.get(task)?;
                (!self.addresses_of_task(task, endpoint).is_empty()).then_some(&endpoint.task_name)
            }
        }
    }
}

/// The addresses of the starting tasks among the owners of a host name.
fn stand_ins(endpoints: &NetworkEndpoints, owners: &[&NameOwner]) -> Vec<IpAddr> {
    let tasks = owners.iter().filter_map(|owner| match owner {
        NameOwner::Task(task) => endpoints.get(task),
        NameOwner::Service(_) => None,
    });
    tasks.filter(|task| task.can_stand_in()).flat_map(|task| &task.peer.addresses).copied().collect()
}

/// The task's name without its id.
fn slot_name(endpoint: &Endpoint) -> &str {
    endpoint.task_name.rsplit_once('.').map_or(&endpoint.task_name, |(slot, _)| slot)
}

/// Returns the first part of `<name>.<network>`, if the network is that of `zone`.
fn without_network<'a>(name: &'a str, zone: &Zone<'_>) -> Option<&'a str> {
    name.strip_suffix(&zone.network.name.to_ascii_lowercase())?.strip_suffix('.')
}

/// The addresses of the selected tasks of the services named `service`; none if there is no such service.
fn task_addresses(
    endpoints: &NetworkEndpoints,
    service: &str,
    scope: Scope<'_>,
    selection: Selection,
) -> Option<Vec<IpAddr>> {
    let services = scope.owners(endpoints, service).filter_map(|owner| match owner {
        NameOwner::Service(service) => Some(service),
        NameOwner::Task(_) => None,
    });
    let mut services = services.peekable();
    services.peek()?;
    Some(services.flat_map(|service| selected_addresses(endpoints, service, selection)).collect())
}

fn selected_addresses<'a>(
    endpoints: &'a NetworkEndpoints,
    service: &'a ServiceId,
    selection: Selection,
) -> impl Iterator<Item = IpAddr> + 'a {
    let selected = endpoints.of_service(service).filter(move |(_, endpoint)| selection(endpoint));
    selected.flat_map(|(_, endpoint)| endpoint.peer.addresses.iter().copied())
}

/// Finds a task by its name `<service>.<slot>.<task id>`, by its id, or by the id of its container.
fn find_task<'a>(endpoints: &'a NetworkEndpoints, name: &str) -> Option<(&'a TaskId, &'a Endpoint)> {
    let id = name.rsplit_once('.').map_or(name, |(_, id)| id);
    let (task, endpoint) = endpoints.find_by_id_prefix(id)?;
    let is_whole_id = task.as_str() == id;
    let is_meant = match name.contains('.') {
        true => is_whole_id && endpoint.task_name.eq_ignore_ascii_case(name),
        false => is_whole_id || id.len() == SHORT_ID,
    };
    is_meant.then_some((task, &**endpoint))
}
