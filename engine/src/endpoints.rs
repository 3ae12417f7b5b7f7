//! The endpoints and virtual IPs of one network, indexed by service, name and address.
//!
//! The maps are persistent: a clone costs nothing and does not change any more, so name resolution and load balancing
//! work on the state of one moment while the directory goes on.
//!
//! Invariant: the indexes contain exactly what follows from the entries, in whatever order the entries came.

mod wire;

pub use wire::peer_from_wire;

use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use netdriver::Peer;
use proto::model::{NodeId, PortConfig, ServiceId, TaskId};

/// A task on the network, from its assignment to a node until its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub node: NodeId,
    /// Empty for a task that does not belong to a service.
    pub service: ServiceId,
    pub service_name: String,
    /// Empty if the service is in no stack.
    pub stack: String,
    pub task_name: String,
    /// Further names of the service on this network.
    pub aliases: Vec<String>,
    /// Empty if the host name is the default, the beginning of the task's id.
    pub hostname: String,
    /// The task runs and is healthy: names may resolve to it, and virtual IPs lead to it.
    pub ready: bool,
    /// The task is on its way to being ready.
    pub starting: bool,
    /// The task's node is down, and the managers have given the task up.
    pub lost: bool,
    /// The ports of the mesh for which the task has another target than its service.
    pub earlier_ports: Vec<PortConfig>,
    /// The task's addresses, and the node's tunnel address through which they are reached.
    pub peer: Arc<Peer>,
}

impl Endpoint {
    /// Returns whether the task answers for its names while no ready task does. As under Compose, the services of a
    /// stack may need each other to become healthy. On the ingress network no task has a stack, so outside traffic waits.
    pub const fn can_stand_in(&self) -> bool {
        self.starting && !self.stack.is_empty()
    }
}

/// The address of a service. Its backends are the endpoints of the service that are ready.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VirtualIp {
    pub service_name: String,
    /// Empty if the service is in no stack.
    pub stack: String,
    pub addresses: Vec<IpAddr>,
    pub aliases: Vec<String>,
    /// A node uses only its own ready tasks, if it has any.
    pub prefer_local: bool,
}

/// The owner of a name or of an address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameOwner {
    Service(ServiceId),
    Task(TaskId),
}

/// An endpoint that was added, removed or changed.
pub struct EndpointChange<'a> {
    pub task: &'a TaskId,
    pub old: Option<&'a Arc<Endpoint>>,
    pub new: Option<&'a Arc<Endpoint>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkEndpoints {
    by_task: OrdMap<TaskId, Arc<Endpoint>>,
    by_service: OrdMap<(ServiceId, TaskId), Arc<Endpoint>>,
    virtual_ips: OrdMap<ServiceId, Arc<VirtualIp>>,
    /// The owners of each name (in lower case), with the number of entries that give it to them.
    names: OrdMap<String, Vec<(NameOwner, usize)>>,
    addresses: OrdMap<IpAddr, NameOwner>,
}

impl NetworkEndpoints {
    pub fn get(&self, task: &TaskId) -> Option<&Arc<Endpoint>> {
        self.by_task.get(task)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&TaskId, &Arc<Endpoint>)> {
        self.by_task.iter()
    }

    /// The endpoints that differ from those in `before`. Costs as much as there are differences.
    pub fn changes_since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = EndpointChange<'a>> {
        before.by_task.diff(&self.by_task).map(|difference| match difference {
            DiffItem::Add(task, new) => EndpointChange { task, old: None, new: Some(new) },
            DiffItem::Remove(task, old) => EndpointChange { task, old: Some(old), new: None },
            DiffItem::Update { old: (task, old), new: (_, new) } => {
                EndpointChange { task, old: Some(old), new: Some(new) }
            }
        })
    }

    /// The services whose virtual IPs or names differ from those in `before`.
    pub fn virtual_ip_changes_since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a ServiceId> {
        before.virtual_ips.diff(&self.virtual_ips).map(|difference| match difference {
            DiffItem::Add(service, _)
            | DiffItem::Remove(service, _)
            | DiffItem::Update { old: (service, _), .. } => service,
        })
    }

    /// The tasks of a service, ready or not.
    pub fn of_service<'a>(
        &'a self,
        service: &ServiceId,
    ) -> impl Iterator<Item = (&'a TaskId, &'a Arc<Endpoint>)> + use<'a> {
        let service = service.clone();
        let from = Bound::Included((service.clone(), TaskId::from("")));
        let endpoints = self.by_service.range((from, Bound::Unbounded));
        let endpoints = endpoints.take_while(move |((of, _), _)| *of == service);
        endpoints.map(|((_, task), endpoint)| (task, endpoint))
    }

    /// The tasks of a service that get new connections: the ready ones, and only those on the node `preferred` if
    /// it has any. Without a ready one, they are the [stand-ins](Endpoint::can_stand_in).
    pub fn backends<'a>(
        &'a self,
        service: &ServiceId,
        preferred: Option<&'a NodeId>,
    ) -> impl Iterator<Item = (&'a TaskId, &'a Arc<Endpoint>)> + use<'a> {
        let has_ready = self.has_ready_task(service);
        let usable = || {
            self.of_service(service)
                .filter(move |(_, it)| if has_ready { it.ready } else { it.can_stand_in() })
        };
        let preferred = preferred.filter(|node| usable().any(|(_, task)| task.node == **node));
        usable().filter(move |(_, task)| preferred.is_none_or(|node| task.node == *node))
    }

    pub fn has_ready_task(&self, service: &ServiceId) -> bool {
        self.of_service(service).any(|(_, task)| task.ready)
    }

    pub fn virtual_ips(&self) -> impl Iterator<Item = (&ServiceId, &Arc<VirtualIp>)> {
        self.virtual_ips.iter()
    }

    pub fn virtual_ip(&self, service: &ServiceId) -> Option<&Arc<VirtualIp>> {
        self.virtual_ips.get(service)
    }

    /// The services and tasks that have the name or alias `name`, which is in lower case.
    pub fn name_owners(&self, name: &str) -> impl Iterator<Item = &NameOwner> + use<'_> {
        self.names.get(name).into_iter().flatten().map(|(owner, _)| owner)
    }

    /// The stack of a service or a task, if it is in one.
    pub fn stack(&self, owner: &NameOwner) -> Option<&str> {
        let stack = match owner {
            NameOwner::Service(service) => match self.virtual_ip(service) {
                Some(virtual_ip) => &virtual_ip.stack,
                None => &self.of_service(service).next()?.1.stack,
            },
            NameOwner::Task(task) => &self.get(task)?.stack,
        };
        Some(stack.as_str()).filter(|stack| !stack.is_empty())
    }

    pub fn address_owner(&self, address: IpAddr) -> Option<&NameOwner> {
        self.addresses.get(&address)
    }

    /// The first task whose id begins with `prefix`, which is in lower case.
    pub fn find_by_id_prefix(&self, prefix: &str) -> Option<(&TaskId, &Arc<Endpoint>)> {
        let (id, endpoint) =
            self.by_task.range::<_, str>((Bound::Included(prefix), Bound::Unbounded)).next()?;
        id.as_str().starts_with(prefix).then_some((id, endpoint))
    }

    pub fn insert(&mut self, task: TaskId, endpoint: Endpoint) {
        self.remove(&task);
        for (name, owner) in names_of_endpoint(&task, &endpoint) {
            self.add_name(name, owner);
        }
        for address in &endpoint.peer.addresses {
            self.addresses.insert(*address, NameOwner::Task(task.clone()));
        }
        let endpoint = Arc::new(endpoint);
        self.by_service.insert((endpoint.service.clone(), task.clone()), endpoint.clone());
        self.by_task.insert(task, endpoint);
    }

    pub fn remove(&mut self, task: &TaskId) {
        let Some(endpoint) = self.by_task.remove(task) else { return };
        for (name, owner) in names_of_endpoint(task, &endpoint) {
            self.remove_name(&name, &owner);
        }
        self.remove_addresses(&endpoint.peer.addresses, &NameOwner::Task(task.clone()));
        self.by_service.remove(&(endpoint.service.clone(), task.clone()));
    }

    pub fn insert_virtual_ip(&mut self, service: ServiceId, virtual_ip: VirtualIp) {
        self.remove_virtual_ip(&service);
        let owner = NameOwner::Service(service.clone());
        for name in names_of_virtual_ip(&virtual_ip) {
            self.add_name(name, owner.clone());
        }
        for address in &virtual_ip.addresses {
            self.addresses.insert(*address, owner.clone());
        }
        self.virtual_ips.insert(service, Arc::new(virtual_ip));
    }

    pub fn remove_virtual_ip(&mut self, service: &ServiceId) {
        let Some(virtual_ip) = self.virtual_ips.remove(service) else { return };
        let owner = NameOwner::Service(service.clone());
        for name in names_of_virtual_ip(&virtual_ip) {
            self.remove_name(&name, &owner);
        }
        self.remove_addresses(&virtual_ip.addresses, &owner);
    }

    fn add_name(&mut self, name: String, owner: NameOwner) {
        let owners = self.names.entry(name).or_default();
        match owners.binary_search_by(|(known, _)| known.cmp(&owner)) {
            Ok(position) => owners[position].1 += 1,
            Err(position) => owners.insert(position, (owner, 1)),
        }
    }

    fn remove_name(&mut self, name: &str, owner: &NameOwner) {
        let Some(owners) = self.names.get_mut(name) else { return };
        owners.retain_mut(|(known, count)| {
            *count -= usize::from(known == owner);
            *count > 0
        });
        if owners.is_empty() {
            self.names.remove(name);
        }
    }

    /// An address that already has another owner stays with that owner.
    fn remove_addresses(&mut self, addresses: &[IpAddr], owner: &NameOwner) {
        for address in addresses {
            if self.addresses.get(address) == Some(owner) {
                self.addresses.remove(address);
            }
        }
    }
}

/// The names that an endpoint gives to its service and its task. Task names of the form `<service>.<slot>.<task id>`
/// are left out: they are found by the id in them, and an index of them would have an entry for each task.
fn names_of_endpoint<'a>(
    task: &'a TaskId,
    endpoint: &'a Endpoint,
) -> impl Iterator<Item = (String, NameOwner)> + use<'a> {
    let owner = if endpoint.service.as_str().is_empty() {
        NameOwner::Task(task.clone())
    } else {
        NameOwner::Service(endpoint.service.clone())
    };
    let shared = std::iter::once(&endpoint.service_name).chain(&endpoint.aliases);
    let shared = shared.map(move |name| (name, owner.clone()));
    let ends_with_id = endpoint.task_name.rsplit('.').next() == Some(task.as_str());
    let own = (!ends_with_id).then_some(&endpoint.task_name).into_iter().chain([&endpoint.hostname]);
    let own = own.map(|name| (name, NameOwner::Task(task.clone())));
    let names = shared.chain(own).filter(|(name, _)| !name.is_empty());
    names.map(|(name, owner)| (name.to_ascii_lowercase(), owner))
}

fn names_of_virtual_ip(virtual_ip: &VirtualIp) -> impl Iterator<Item = String> + use<'_> {
    let names = std::iter::once(&virtual_ip.service_name).chain(&virtual_ip.aliases);
    names.filter(|name| !name.is_empty()).map(|name| name.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use ethernet::mac_for;
    use proptest::prelude::*;

    use super::*;

    fn endpoint(task: &str, service: &str, host: u8, aliases: &[&str]) -> Endpoint {
        let address = IpAddr::from([10, 0, 9, host]);
        Endpoint {
            node: "n1".into(),
            service: format!("id-{service}").as_str().into(),
            service_name: service.into(),
            stack: String::new(),
            task_name: format!("{service}.1.{task}"),
            aliases: aliases.iter().map(|&alias| alias.into()).collect(),
            hostname: String::new(),
            ready: true,
            starting: false,
            lost: false,
            peer: Arc::new(Peer {
                mac: mac_for(address),
                addresses: vec![address],
                vtep: [192, 0, 2, 1].into(),
                sources: Vec::new(),
            }),
            earlier_ports: Vec::new(),
        }
    }

    fn virtual_ip(service: &str, host: u8) -> VirtualIp {
        let addresses = vec![[10, 0, 9, host].into()];
        VirtualIp {
            prefer_local: false,
            service_name: service.into(),
            stack: String::new(),
            addresses,
            aliases: vec!["front".into()],
        }
    }

    #[test]
    fn endpoints_are_found_by_service_name_id_and_address() {
        let mut endpoints = NetworkEndpoints::default();
        endpoints.insert("t1".into(), endpoint("t1", "Web", 3, &["front"]));
        let with_hostname = Endpoint { hostname: "Box-2".into(), ..endpoint("t2", "Web", 4, &["front"]) };
        endpoints.insert("t2".into(), with_hostname);
        let without_service = Endpoint { task_name: "alone".into(), ..endpoint("t3", "", 5, &["a"]) };
        endpoints.insert("t3".into(), without_service);
        endpoints.insert_virtual_ip("id-Web".into(), virtual_ip("Web", 2));

        let tasks: Vec<_> = endpoints.of_service(&"id-Web".into()).map(|(id, _)| id.as_str()).collect();
        assert_eq!(tasks, ["t1", "t2"]);
        let web = NameOwner::Service("id-Web".into());
        assert_eq!(endpoints.name_owners("web").collect::<Vec<_>>(), [&web]);
        assert_eq!(endpoints.name_owners("front").collect::<Vec<_>>(), [&web]);
        assert_eq!(endpoints.name_owners("box-2").collect::<Vec<_>>(), [&NameOwner::Task("t2".into())]);
        assert_eq!(endpoints.name_owners("alone").collect::<Vec<_>>(), [&NameOwner::Task("t3".into())]);
        assert_eq!(endpoints.address_owner([10, 0, 9, 2].into()), Some(&web));
        assert_eq!(endpoints.address_owner([10, 0, 9, 4].into()), Some(&NameOwner::Task("t2".into())));
        let (_, found) = endpoints.find_by_id_prefix("t2").unwrap();
        assert_eq!(found.peer.addresses, [IpAddr::from([10, 0, 9, 4])]);
        assert!(endpoints.find_by_id_prefix("t4").is_none() && endpoints.find_by_id_prefix("x").is_none());
    }

    #[test]
    fn a_name_is_removed_with_its_last_owner() {
        let mut endpoints = NetworkEndpoints::default();
        endpoints.insert("t1".into(), endpoint("t1", "web", 3, &[]));
        endpoints.insert("t2".into(), endpoint("t2", "web", 4, &["old"]));
        endpoints.remove(&"t1".into());
        assert_eq!(endpoints.name_owners("web").count(), 1);
        endpoints.insert("t2".into(), endpoint("t2", "web", 4, &["new"]));
        assert_eq!((endpoints.name_owners("old").count(), endpoints.name_owners("new").count()), (0, 1));
        endpoints.remove(&"t2".into());
        assert_eq!(endpoints, NetworkEndpoints::default());
    }

    #[test]
    fn a_clone_does_not_change() {
        let mut endpoints = NetworkEndpoints::default();
        endpoints.insert("t1".into(), endpoint("t1", "web", 3, &[]));
        let before = endpoints.clone();
        endpoints.remove(&"t1".into());
        assert_eq!(before.name_owners("web").count(), 1);
    }

    #[derive(Debug, Clone)]
    enum Change {
        Insert { task: u8, service: u8, has_alias: bool },
        Remove(u8),
        InsertVirtualIp(u8),
        RemoveVirtualIp(u8),
    }

    fn any_change() -> impl Strategy<Value = Change> {
        prop_oneof![
            (0..6u8, 0..3u8, any::<bool>()).prop_map(|(task, service, has_alias)| Change::Insert {
                task,
                service,
                has_alias
            }),
            (0..6u8).prop_map(Change::Remove),
            (0..3u8).prop_map(Change::InsertVirtualIp),
            (0..3u8).prop_map(Change::RemoveVirtualIp),
        ]
    }

    fn apply(endpoints: &mut NetworkEndpoints, change: &Change) {
        let task_id = |number: &u8| TaskId::from(format!("t{number}"));
        let service_id = |number: &u8| ServiceId::from(format!("id-s{number}"));
        match change {
            Change::Insert { task, service, has_alias } => {
                let aliases: &[&str] = if *has_alias { &["front"] } else { &[] };
                let endpoint = endpoint(task_id(task).as_str(), &format!("s{service}"), *task, aliases);
                endpoints.insert(task_id(task), endpoint);
            }
            Change::Remove(task) => endpoints.remove(&task_id(task)),
            Change::InsertVirtualIp(service) => {
                let virtual_ip = virtual_ip(&format!("s{service}"), 100 + service);
                endpoints.insert_virtual_ip(service_id(service), virtual_ip);
            }
            Change::RemoveVirtualIp(service) => endpoints.remove_virtual_ip(&service_id(service)),
        }
    }

    proptest! {
        /// After any history, the indexes are those that the present entries alone give.
        #[test]
        fn indexes_match_the_entries(changes in prop::collection::vec(any_change(), 0..60)) {
            let mut endpoints = NetworkEndpoints::default();
            changes.iter().for_each(|change| apply(&mut endpoints, change));
            let mut rebuilt = NetworkEndpoints::default();
            for (task, endpoint) in endpoints.iter() {
                rebuilt.insert(task.clone(), Endpoint::clone(endpoint));
            }
            for (service, virtual_ip) in endpoints.virtual_ips() {
                rebuilt.insert_virtual_ip(service.clone(), VirtualIp::clone(virtual_ip));
            }
            prop_assert_eq!(endpoints, rebuilt);
        }
    }
}
