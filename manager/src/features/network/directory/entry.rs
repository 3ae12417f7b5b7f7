//! Builds the entries of the directory from the store: endpoints of tasks, containers and nodes, virtual addresses and ports of
//! services, and keys.

use ethernet::interface_mac;
use ipnet::IpNet;
use proto::model::template::Context;
use proto::model::{
    Attachment, ContainerAttachment, HealthState, NetworkId, Node, NodeId, NodeState, Service, ServiceId,
    Task, TaskId, TaskState,
};
use proto::network::{
    DefaultPolicy, Encryption, Endpoint, Member, NetworkDirectory, NetworkKey, NodeEndpoint, ServicePolicy,
    ServicePorts, VirtualIp,
};
use proto::wire;
use raft_store::Tables;

use super::{handover, routing};

/// The parts of a network's directory that are built for one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scope {
    /// False if the node gets the endpoints from the network's feed.
    pub has_endpoints: bool,
    pub has_other_nodes: bool,
    /// The node is an entry node, so it gets routes and their keys.
    pub has_routes: bool,
}

impl Scope {
    pub const ALL: Self = Self { has_endpoints: true, has_other_nodes: true, has_routes: false };

    /// The scope of a node with the capability for the compact directory. Only the replies of tasks go to other nodes of the
    /// mesh, so a node without such a task need not know them.
    pub fn compact(tables: &Tables, network: &NetworkId, node: &NodeId) -> Self {
        let has_task = tables.tasks().placed().ids_on(network, node).next().is_some();
        Self {
            has_endpoints: false,
            has_other_nodes: has_task || !Self::varies(tables, network),
            has_routes: routing::is_entry(tables, network, node),
        }
    }

    /// Returns whether the compact scope depends on the node's tasks.
    fn varies(tables: &Tables, network: &NetworkId) -> bool {
        tables.networks().ingress().is_some_and(|ingress| ingress.id == *network && !ingress.is_encrypted())
    }
}

/// Returns all entries of a network that are within the scope of the node `recipient`.
pub fn complete(tables: &Tables, network: &NetworkId, recipient: &NodeId, scope: Scope) -> NetworkDirectory {
    let nodes = match scope.has_other_nodes {
        true => Vec::from_iter(tables.nodes().attached_to(network)),
        false => Vec::from_iter(tables.node(recipient)),
    };
    let virtual_ips =
        tables.services().by_network(network).filter_map(|service| virtual_ip(network, service));
    NetworkDirectory {
        endpoints: if scope.has_endpoints { endpoints(tables, network).collect() } else { Vec::new() },
        virtual_ips: virtual_ips.collect(),
        encryption: encryption(tables, network, recipient),
        nodes: nodes.into_iter().filter_map(|node| node_endpoint(network, node)).collect(),
        network: attached_network(tables, network, recipient),
        policies: tables.services().protected_on(network).map(|it| policy(tables, network, it)).collect(),
        default_policy: default_policy(tables, network).into(),
        proxy_settings: routing::settings(tables, network, recipient),
        ports: tables
            .services()
            .by_network(network)
            .filter_map(|service| ports(tables, network, service, recipient))
            .collect(),
    }
}

pub fn endpoints<'a>(tables: &'a Tables, network: &'a NetworkId) -> impl Iterator<Item = Endpoint> {
    let tasks = tables.tasks().by_network(network).filter_map(|task| endpoint(tables, network, task));
    let containers = tables.nodes().containers_by_network(network);
    tasks.chain(containers.filter_map(|(node, container)| container_endpoint(node, container)))
}

/// Returns the network itself, if the recipient is attached to it.
pub fn attached_network(tables: &Tables, network: &NetworkId, recipient: &NodeId) -> Option<wire::Network> {
    tables.node(recipient)?.attachment(network)?;
    tables.networks().get(network).map(|network| wire::Network::from(&**network))
}

/// Returns the ports and routes of the service that the network carries.
pub fn ports(
    tables: &Tables,
    network: &NetworkId,
    service: &Service,
    recipient: &NodeId,
) -> Option<ServicePorts> {
    let ports = || service.endpoint.mesh_ports().map(Into::into).collect();
    (service.endpoint.ingress.as_ref() == Some(network)).then(|| ServicePorts {
        service_id: service.id.to_string(),
        ports: ports(),
        routing: routing::of(tables, network, service, recipient),
        prefer_local: service.spec.prefer_local,
    })
}

pub fn policy(tables: &Tables, network: &NetworkId, service: &Service) -> ServicePolicy {
    let holds = service.protected_networks().any(|protected| protected == network);
    ServicePolicy {
        service_id: service.id.to_string(),
        policy: if holds { (&tables.services().inbound_policy(service)).into() } else { None },
    }
}

/// The mesh could lead around any policy of the swarm, so all of its nodes must know that there is one.
pub fn default_policy(tables: &Tables, network: &NetworkId) -> DefaultPolicy {
    match tables.networks().get(network) {
        Some(network) if network.spec.ingress && tables.network_usage().has_any_policy() => {
            DefaultPolicy::Deny
        }
        Some(network) => network.spec.default_policy(),
        None => DefaultPolicy::Allow,
    }
}

pub fn node_endpoint(network: &NetworkId, node: &Node) -> Option<NodeEndpoint> {
    let attachment = node.attachment(network)?;
    Some(NodeEndpoint {
        node_id: node.id.to_string(),
        vtep: node.vtep()?.to_string(),
        sources: node.tunnel_sources(),
        mac: mac(attachment)?.to_vec(),
        addresses: attachment.addresses.iter().map(|address| address.addr().to_string()).collect(),
    })
}

/// Returns the keys and members of an encrypted network, with the state of the hand-over between each member and the
/// recipient. None until the network has keys.
pub fn encryption(tables: &Tables, network: &NetworkId, recipient: &NodeId) -> Option<Encryption> {
    let keyring = tables.keyrings().by_network(network)?;
    let keys = keyring
        .keys
        .iter()
        .map(|key| NetworkKey { generation: key.generation, secret: key.secret.expose().clone() });
    let members = tables.network_usage().nodes_on(network).filter_map(|id| {
        let node = tables.node(id)?;
        Some(Member {
            vtep: node.vtep()?.to_string(),
            incarnation: keyring.members.get(id)?.incarnation.to_vec(),
            node_id: id.to_string(),
            handover: handover::between(keyring, recipient, id).into(),
            down: node.status.state == NodeState::Down,
        })
    });
    Some(Encryption {
        keys: keys.collect(),
        sending: keyring.sending,
        epoch: keyring.epoch,
        members: members.collect(),
        roster: keyring.roster,
    })
}

/// Returns the endpoint of a task, or of the container with this id.
pub fn endpoint_of(tables: &Tables, network: &NetworkId, id: &TaskId) -> Option<Endpoint> {
    if let Some(task) = tables.task(id) {
        return endpoint(tables, network, task);
    }
    let (node, container) = tables.nodes().container(network, &id.as_str().into())?;
    container_endpoint(node, container)
}

/// A container looks like a task without a service, which nodes of every release understand.
fn container_endpoint(node: &Node, container: &ContainerAttachment) -> Option<Endpoint> {
    let (attachment, lost) = (&container.attachment, node.status.state == NodeState::Down);
    Some(Endpoint {
        task_id: container.id.to_string(),
        node_id: node.id.to_string(),
        vtep: node.vtep()?.to_string(),
        sources: node.tunnel_sources(),
        mac: mac(attachment)?.to_vec(),
        addresses: attachment.addresses.iter().map(|address| address.addr().to_string()).collect(),
        task_name: container.name.clone(),
        hostname: container.hostname.clone(),
        aliases: attachment.aliases.clone(),
        ready: !lost,
        lost,
        ..Endpoint::default()
    })
}

pub fn virtual_ip_of(tables: &Tables, network: &NetworkId, service: &ServiceId) -> Option<VirtualIp> {
    virtual_ip(network, tables.service(service)?)
}

/// A task that switches IPv6 off does not answer at its addresses of that family, so nobody is sent there. An endpoint needs
/// at least one address, however.
fn usable_addresses(task: &Task, attachment: &Attachment) -> Vec<String> {
    let all = || attachment.addresses.iter().map(IpNet::addr);
    let is_ipv4_only = task.disables_ipv6() && all().any(|address| address.is_ipv4());
    all().filter(|address| address.is_ipv4() || !is_ipv4_only).map(|address| address.to_string()).collect()
}

/// Returns the task's addresses on the network, from its assignment until its end.
///
/// A task on a node that is down keeps its entry, since it may still run and be reachable. But it does not count as
/// ready.
pub fn endpoint(tables: &Tables, network: &NetworkId, task: &Task) -> Option<Endpoint> {
    let attachment = attachment(task, network).filter(|_| task.is_placed())?;
    let node = tables.node(task.node.as_ref()?)?;
    let mac = mac(attachment)?;
    let endpoint = Endpoint {
        task_id: task.id.to_string(),
        node_id: node.id.to_string(),
        vtep: node.vtep()?.to_string(),
        sources: node.tunnel_sources(),
        mac: mac.to_vec(),
        addresses: usable_addresses(task, attachment),
        service_id: task.service.to_string(),
        ready: is_ready(task) && node.status.state != NodeState::Down,
        starting: is_starting(task) && node.status.state != NodeState::Down,
        lost: node.status.state == NodeState::Down,
        ..Endpoint::default()
    };
    // The ingress network is on all nodes, and has no names.
    if let Some(own) = task.endpoint.as_ref().filter(|own| own.ingress.as_ref() == Some(network)) {
        let earlier = tables.service(&task.service).map(|service| own.retargeted_in(&service.endpoint));
        return Some(Endpoint {
            earlier_ports: earlier.iter().flatten().map(Into::into).collect(),
            ..endpoint
        });
    }
    Some(Endpoint {
        service_name: task.service_annotations.name.clone(),
        task_name: task.annotations.name.clone(),
        aliases: attachment.aliases.clone(),
        hostname: hostname(task, node),
        stack: task.service_annotations.stack().unwrap_or_default().into(),
        ..endpoint
    })
}

/// Expands the template of the host name, as the node does. Empty if the node will refuse it.
fn hostname(task: &Task, node: &Node) -> String {
    let Some(description) = &node.description else { return String::new() };
    let context = Context { task, node: &node.id, description };
    context.expand("hostname", &task.spec.container.hostname).unwrap_or_default()
}

fn virtual_ip(network: &NetworkId, service: &Service) -> Option<VirtualIp> {
    let addresses = service.endpoint.virtual_ips.iter().filter(|vip| vip.network == *network);
    let addresses: Vec<_> = addresses.map(|vip| vip.addr.addr().to_string()).collect();
    if addresses.is_empty() {
        return None;
    }
    let config = service.spec.task.networks.iter().find(|config| config.network == *network);
    Some(VirtualIp {
        service_id: service.id.to_string(),
        service_name: service.name().into(),
        addresses,
        aliases: config.map(|config| config.aliases.clone()).unwrap_or_default(),
        stack: service.spec.annotations.stack().unwrap_or_default().into(),
        prefer_local: service.spec.prefer_local,
    })
}

/// Returns whether the task runs, is healthy and has the desired state Running.
pub fn is_ready(task: &Task) -> bool {
    task.status.state == TaskState::Running && !is_ending(task) && !task.status.has_died()
}

/// Returns whether the task is on its way to being ready.
pub fn is_starting(task: &Task) -> bool {
    task.status.state < TaskState::Running && task.desired == TaskState::Running
}

/// Returns whether the task runs, but will stop as soon as no node sends it new connections.
pub fn is_leaving(task: &Task) -> bool {
    task.status.state == TaskState::Running && is_ending(task)
}

/// Returns whether the endpoint's task waits until the nodes have confirmed this version of the endpoint. A task on a
/// node that is down does not.
pub fn is_awaited(tables: &Tables, endpoint: &Endpoint) -> bool {
    !endpoint.ready
        && !endpoint.lost
        && tables.task(&endpoint.task_id.as_str().into()).is_some_and(|task| is_leaving(task))
}

/// Returns whether the node will stop the task, because of its desired state or because it is unhealthy.
pub fn is_ending(task: &Task) -> bool {
    let unhealthy = || task.status.health().is_some_and(|health| health.state == HealthState::Unhealthy);
    task.desired > TaskState::Running || unhealthy()
}

fn attachment<'a>(task: &'a Task, network: &NetworkId) -> Option<&'a Attachment> {
    task.attachments.iter().find(|attachment| attachment.network == *network)
}

/// The MAC address of the interface of a task or a node in the network.
pub fn mac(attachment: &Attachment) -> Option<[u8; 6]> {
    interface_mac(attachment.addresses.iter().map(IpNet::addr)).map(|mac| mac.0)
}
