//! The addresses that an object holds, derived from the object alone.

use std::net::IpAddr;

use ipnet::IpNet;
use proto::model::{Attachment, Network, NetworkId, Node, Service, Subnet, Task, VirtualIp};

use crate::state::object::Object;
use crate::state::violation::AddressOwner;

/// An address that an object holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HeldAddress {
    pub(crate) network: NetworkId,
    /// The address and the mask length of its subnet.
    pub(crate) address: IpNet,
    pub(crate) owner: AddressOwner,
    /// The allocator chose it, not a user.
    pub(crate) is_allocated: bool,
}

pub(crate) fn held_by(object: &Object) -> Vec<HeldAddress> {
    match object {
        Object::Network(network) => held_by_network(network),
        Object::Node(node) => held_by_node(node),
        Object::Service(service) => held_by_service(service),
        Object::Task(task) => held_by_task(task),
        _ => Vec::new(),
    }
}

/// The gateways of its subnets, and the addresses that users have reserved.
fn held_by_network(network: &Network) -> Vec<HeldAddress> {
    let held = |subnet: &Subnet, address: IpAddr, owner| HeldAddress {
        network: network.id.clone(),
        address: IpNet::new(address, subnet.net.prefix_len()).unwrap_or_else(|_| address.into()),
        owner,
        is_allocated: false,
    };

    let mut all = Vec::new();
    for subnet in network.state.iter().flat_map(|state| &state.subnets) {
        all.push(held(subnet, subnet.gateway, AddressOwner::Gateway));
        let reserved = subnet.reserved.iter().filter(|(_, address)| **address != subnet.gateway);
        all.extend(
            reserved.map(|(name, address)| held(subnet, *address, AddressOwner::Reserved(name.clone()))),
        );
    }
    all
}

/// A node holds the addresses of its containers, too.
fn held_by_node(node: &Node) -> Vec<HeldAddress> {
    let mut all = Vec::new();
    let mut hold = |attachment: &Attachment, chosen: &[IpAddr]| {
        let held = |address: &IpNet| HeldAddress {
            network: attachment.network.clone(),
            address: *address,
            owner: AddressOwner::Node(node.id.clone()),
            is_allocated: !chosen.contains(&address.addr()),
        };
        all.extend(attachment.addresses.iter().map(held));
    };

    node.attachments.iter().for_each(|attachment| hold(attachment, &[]));
    node.containers.iter().for_each(|container| hold(&container.attachment, &container.chosen_addresses));
    all
}

fn held_by_service(service: &Service) -> Vec<HeldAddress> {
    let held = |vip: &VirtualIp| HeldAddress {
        network: vip.network.clone(),
        address: vip.addr,
        owner: AddressOwner::Service(service.id.clone()),
        is_allocated: true,
    };

    service.endpoint.virtual_ips.iter().map(held).collect()
}

/// A task holds its addresses until it has ended.
fn held_by_task(task: &Task) -> Vec<HeldAddress> {
    if task.status.state.is_terminal() {
        return Vec::new();
    }
    let held = |network: &NetworkId, address: &IpNet| HeldAddress {
        network: network.clone(),
        address: *address,
        owner: AddressOwner::Task(task.id.clone()),
        is_allocated: !requests(task, network, address.addr()),
    };

    let attachments = task.attachments.iter();
    attachments.flat_map(|a| a.addresses.iter().map(|address| held(&a.network, address))).collect()
}

/// Returns whether the spec of the task requests exactly this address.
fn requests(task: &Task, network: &NetworkId, address: IpAddr) -> bool {
    let config = task.spec.networks.iter().find(|config| config.network == *network);
    config.is_some_and(|config| config.addresses.iter().any(|requested| requested.parse() == Ok(address)))
}
