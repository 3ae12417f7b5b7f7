//! The JSON of a network, as `network inspect` prints it.

mod verbose;

use std::collections::BTreeMap;
use std::net::IpAddr;

use ethernet::interface_mac;
use ipnet::IpNet;
use proto::model::{ContainerAttachment, Network, Node, NodeId, Service, Task, Usage, VXLAN_ID_LIST};

use crate::answer::common::Driver;
use crate::answer::{network as json, task};
use crate::parts;
use crate::units::timestamp;

/// All tasks, services and nodes of the swarm. Docker lists only the containers of its own node; here the
/// output has the containers of all nodes, and all nodes with containers on the network.
pub struct Swarm<'a> {
    pub tasks: &'a [Task],
    pub services: &'a [Service],
    pub nodes: &'a [Node],
}

/// `verbose` adds `Services`, as in Docker, and details to the `Peers`.
pub fn inspect(network: &Network, swarm: &Swarm<'_>, verbose: bool) -> json::Network {
    let attached: Vec<(&Task, &[IpNet])> =
        swarm.tasks.iter().filter_map(|task| attachment(network, task)).collect();
    let tasks = attached
        .iter()
        .map(|(task, addrs)| container(network, task.id.as_str(), &task.annotations.name, addrs));
    let of_users = swarm.nodes.iter().flat_map(|node| containers(network, node));
    let of_users = of_users.map(|it| container(network, it.id.as_str(), &it.name, &it.attachment.addresses));
    json::Network {
        containers: tasks.chain(of_users).collect(),
        peers: Some(if verbose {
            verbose::peers(network, swarm)
        } else {
            peers(network, &attached, swarm.nodes)
        }),
        services: verbose.then(|| verbose::services(network, swarm)),
        status: Some(json::Status { ipam: json::IpamStatus { subnets: usage(network, swarm) } }),
        ..listed(network)
    }
}

/// Without the fields that depend on tasks, as in a list.
pub fn listed(network: &Network) -> json::Network {
    let spec = &network.spec;
    json::Network {
        name: network.name().into(),
        id: network.id.to_string(),
        created: timestamp(network.meta.created_at),
        scope: "swarm".into(),
        driver: spec.driver.name.clone(),
        enable_ipv4: true,
        enable_ipv6: spec.ipv6,
        ipam: json::Ipam { driver: "default".into(), options: None, config: Some(configs(network)) },
        internal: spec.internal,
        attachable: spec.attachable,
        ingress: spec.ingress,
        config_from: json::ConfigFrom { network: spec.config_from.clone().unwrap_or_default() },
        config_only: spec.is_config_only(),
        options: options(network),
        labels: spec.annotations.labels.to_map(),
        ..json::Network::default()
    }
}

/// The network within the attachment of a task.
pub fn of_task(network: &Network) -> task::NetworkDetails {
    let spec = &network.spec;
    task::NetworkDetails {
        meta: parts::meta(&network.meta),
        spec: task::NetworkSpec {
            annotations: parts::annotations(&spec.annotations),
            driver_configuration: parts::driver(&spec.driver),
            ipv6_enabled: spec.ipv6,
            internal: spec.internal,
            attachable: spec.attachable,
            ingress: spec.ingress,
            scope: "swarm".into(),
        },
        driver_state: Driver { name: spec.driver.name.clone(), options: options(network) },
        ipam_options: task::IpamOptions {
            driver: Driver { name: "default".into(), ..Driver::default() },
            configs: configs(network),
        },
    }
}

/// For each subnet, the number of addresses in use, including those of the network itself, and of free ones.
/// Docker 29 has the same fields.
fn usage(network: &Network, swarm: &Swarm<'_>) -> BTreeMap<String, json::SubnetUsage> {
    let tasks = swarm.tasks.iter().filter(|task| !task.status.state.is_terminal());
    let of_users = swarm.nodes.iter().flat_map(|node| &node.containers).map(|it| &it.attachment);
    let attachments = tasks.flat_map(|task| &task.attachments).chain(of_users);
    let attachments = attachments.filter(|attachment| attachment.network == network.id);
    let vips = swarm.services.iter().flat_map(|service| &service.endpoint.virtual_ips);
    let vips = vips.filter(|vip| vip.network == network.id).map(|vip| vip.addr.addr());
    let addresses = attachments.flat_map(|attachment| &attachment.addresses).map(IpNet::addr);
    let used: Vec<IpAddr> = addresses.chain(vips).collect();
    let subnets = network.state.iter().flat_map(|state| &state.subnets).map(|subnet| {
        let Usage { in_use, available } = subnet.usage(used.iter().copied());
        let saturated = |number: u128| u64::try_from(number).unwrap_or(u64::MAX);
        let usage =
            json::SubnetUsage { ips_in_use: saturated(in_use), dynamic_ips_available: saturated(available) };
        (subnet.net.to_string(), usage)
    });
    subnets.collect()
}

/// The task and its addresses on the network, if it is on a node and has not ended.
fn attachment<'a>(network: &Network, task: &'a Task) -> Option<(&'a Task, &'a [IpNet])> {
    let attachment = task.attachments.iter().find(|attachment| attachment.network == network.id)?;
    let in_use = task.node.is_some() && !task.status.state.is_terminal();
    in_use.then_some((task, attachment.addresses.as_slice()))
}

/// The subnets that were allocated, or, if there are none yet, those of the spec. A network that was created
/// with `--config-only` never gets any.
fn configs(network: &Network) -> Vec<json::IpamConfig> {
    match &network.state {
        Some(state) => state
            .subnets
            .iter()
            .map(|subnet| config(subnet.net, Some(subnet.gateway), subnet.range, &subnet.reserved))
            .collect(),
        None => {
            let ipam = network.spec.ipam.iter();
            ipam.map(|ipam| config(ipam.subnet, ipam.gateway, ipam.range, &ipam.reserved)).collect()
        }
    }
}

fn config(
    net: IpNet,
    gateway: Option<IpAddr>,
    range: Option<IpNet>,
    reserved: &BTreeMap<String, IpAddr>,
) -> json::IpamConfig {
    json::IpamConfig { subnet: net, ip_range: range, gateway, auxiliary_addresses: reserved.clone() }
}

fn options(network: &Network) -> BTreeMap<String, String> {
    let mut options = network.spec.driver.options.clone();
    if let Some(state) = &network.state {
        options.extend(state.vni().map(|vni| (VXLAN_ID_LIST.into(), vni.to_string())));
    }
    options
}

/// The containers that users of the node run on the network.
fn containers<'a>(network: &'a Network, node: &'a Node) -> impl Iterator<Item = &'a ContainerAttachment> {
    node.containers
        .iter()
        .map(|container| &**container)
        .filter(|container| *container.network() == network.id)
}

/// An entry of `Containers`.
pub fn container(network: &Network, id: &str, name: &str, addresses: &[IpNet]) -> (String, json::Endpoint) {
    let address = |v4: bool| addresses.iter().find(|net| net.addr().is_ipv4() == v4).map(ToString::to_string);
    // The interfaces of other drivers have the address of their parent, or one that a plugin has chosen.
    let is_derived = !network.spec.is_node_local() || network.spec.driver.name == "macvlan";
    let mac = interface_mac(addresses.iter().map(IpNet::addr)).filter(|_| is_derived);
    let endpoint = json::Endpoint {
        name: name.into(),
        // A container has one endpoint on each network, so its id identifies the endpoint within the network.
        endpoint_id: id.into(),
        mac_address: mac.map(|mac| mac.to_string()).unwrap_or_default(),
        ipv4_address: address(true).unwrap_or_default(),
        ipv6_address: address(false).unwrap_or_default(),
    };
    (id.to_owned(), endpoint)
}

fn peers(network: &Network, attached: &[(&Task, &[IpNet])], nodes: &[Node]) -> Vec<json::Peer> {
    let mut ids: Vec<&NodeId> = attached.iter().filter_map(|(task, _)| task.node.as_ref()).collect();
    ids.sort();
    ids.dedup();
    let is_peer =
        |node: &&Node| ids.binary_search(&&node.id).is_ok() || node.networks().contains(&network.id);
    nodes.iter().filter(is_peer).map(peer).collect()
}

fn peer(node: &Node) -> json::Peer {
    let ip = node.data_path_addr().map(|addr| addr.to_string()).unwrap_or_default();
    json::Peer { name: node.id.to_string(), ip, hostname: None, tasks: None }
}
