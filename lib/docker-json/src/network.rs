//! The JSON of a network, as `network inspect` prints it.

mod verbose;

use std::collections::BTreeMap;
use std::net::IpAddr;

use ethernet::interface_mac;
use ipnet::IpNet;
use proto::model::{ContainerAttachment, Network, Node, NodeId, Service, Task, Usage, VXLAN_ID_LIST};
use serde_json::{Map, Value, json};

use crate::{annotated, driver, object, timestamp};

/// All tasks, services and nodes of the swarm. Docker lists only the containers of its own node; here the
/// output has the containers of all nodes, and all nodes with containers on the network.
pub struct Swarm<'a> {
    pub tasks: &'a [Task],
    pub services: &'a [Service],
    pub nodes: &'a [Node],
}

/// `verbose` adds `Services`, as in Docker, and details to the `Peers`.
pub fn inspect(network: &Network, swarm: &Swarm<'_>, verbose: bool) -> Value {
    let mut object = summary(network, swarm);
    if verbose {
        object["Services"] = verbose::services(network, swarm).into();
        object["Peers"] = verbose::peers(network, swarm).into();
    }
    object
}

/// Without the fields that depend on tasks, as in a list.
pub fn listed(network: &Network) -> Value {
    let mut object = summary(network, &Swarm { tasks: &[], services: &[], nodes: &[] });
    object
        .as_object_mut()
        .into_iter()
        .for_each(|members| members.retain(|name, _| name != "Status" && name != "Peers"));
    object
}

/// The network within the attachment of a task, where Docker has other fields.
pub fn of_task(network: &Network) -> Value {
    let spec = &network.spec;
    let settings = json!({
        "DriverConfiguration": driver(&spec.driver.name, &spec.driver.options),
        "IPv6Enabled": spec.ipv6,
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Ingress": spec.ingress,
        "Scope": "swarm",
    });
    let mut json = Value::Object(object(network.id.as_str(), &network.meta));
    json["Spec"] = annotated(&spec.annotations, settings);
    json["DriverState"] = driver(&spec.driver.name, &options(network));
    json["IPAMOptions"] = json!({ "Driver": { "Name": "default" }, "Configs": configs(network) });
    json
}

fn summary(network: &Network, swarm: &Swarm<'_>) -> Value {
    let attached: Vec<(&Task, &[IpNet])> =
        swarm.tasks.iter().filter_map(|task| attachment(network, task)).collect();
    let tasks = attached
        .iter()
        .map(|(task, addrs)| container(network, task.id.as_str(), &task.annotations.name, addrs));
    let of_users = swarm.nodes.iter().flat_map(|node| containers(network, node));
    let of_users = of_users.map(|it| container(network, it.id.as_str(), &it.name, &it.attachment.addresses));
    json!({
        "Name": network.name(),
        "Id": network.id.as_str(),
        "Created": timestamp(network.meta.created_at),
        "Scope": "swarm",
        "Driver": network.spec.driver.name,
        "EnableIPv4": true,
        "EnableIPv6": network.spec.ipv6,
        "IPAM": { "Driver": "default", "Options": null, "Config": configs(network) },
        "Internal": network.spec.internal,
        "Attachable": network.spec.attachable,
        "Ingress": network.spec.ingress,
        "ConfigFrom": { "Network": network.spec.config_from.as_deref().unwrap_or_default() },
        "ConfigOnly": network.spec.is_config_only(),
        "Containers": tasks.chain(of_users).collect::<Map<_, _>>(),
        "Options": options(network),
        "Labels": network.spec.annotations.labels,
        "Peers": peers(network, &attached, swarm.nodes),
        "Status": { "IPAM": { "Subnets": usage(network, swarm) } },
    })
}

/// For each subnet, the number of addresses in use, including those of the network itself, and of free ones.
/// Docker 29 has the same fields.
fn usage(network: &Network, swarm: &Swarm<'_>) -> Map<String, Value> {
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
        let usage = json!({ "IPsInUse": saturated(in_use), "DynamicIPsAvailable": saturated(available) });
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
fn configs(network: &Network) -> Vec<Value> {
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
) -> Value {
    let mut config = json!({ "Subnet": net.to_string() });
    if let Some(gateway) = gateway {
        config["Gateway"] = gateway.to_string().into();
    }
    if let Some(range) = range {
        config["IPRange"] = range.to_string().into();
    }
    if !reserved.is_empty() {
        config["AuxiliaryAddresses"] = json!(reserved);
    }
    config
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
pub fn container(network: &Network, id: &str, name: &str, addresses: &[IpNet]) -> (String, Value) {
    let address = |v4: bool| addresses.iter().find(|net| net.addr().is_ipv4() == v4).map(ToString::to_string);
    // The interfaces of other drivers have the address of their parent, or one that a plugin has chosen.
    let is_derived = !network.spec.is_node_local() || network.spec.driver.name == "macvlan";
    let mac = interface_mac(addresses.iter().map(IpNet::addr)).filter(|_| is_derived);
    let members = json!({
        "Name": name,
        // A container has one endpoint on each network, so its id identifies the endpoint within the network.
        "EndpointID": id,
        "MacAddress": mac.map(|mac| mac.to_string()).unwrap_or_default(),
        "IPv4Address": address(true).unwrap_or_default(),
        "IPv6Address": address(false).unwrap_or_default(),
    });
    (id.to_owned(), members)
}

fn peers(network: &Network, attached: &[(&Task, &[IpNet])], nodes: &[Node]) -> Vec<Value> {
    let mut ids: Vec<&NodeId> = attached.iter().filter_map(|(task, _)| task.node.as_ref()).collect();
    ids.sort();
    ids.dedup();
    let is_peer =
        |node: &&Node| ids.binary_search(&&node.id).is_ok() || node.networks().contains(&network.id);
    let peers = nodes.iter().filter(is_peer).map(|node| {
        json!({ "Name": node.id.as_str(), "IP": node.vtep().map(|addr| addr.to_string()).unwrap_or_default() })
    });
    peers.collect()
}
