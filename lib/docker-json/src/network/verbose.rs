//! The fields that `network inspect --verbose` adds: services with their tasks, and the tunnel addresses of
//! the nodes.
//!
//! Docker shows what its own node has learnt by gossip; here the data is that of the managers, for the whole
//! swarm. Fields with the same meaning have Docker's names. `State`, `Message`, `EndpointMode`, and the
//! `Hostname` and `Tasks` of a peer do not exist in Docker.

use std::collections::BTreeMap;

use proto::model::{EndpointMode, Network, Node, NodeId, Service, Task};
use serde_json::{Map, Value, json};

use super::{Swarm, attachment};
use crate::capitalized;

pub fn services(network: &Network, swarm: &Swarm<'_>) -> Map<String, Value> {
    let is_attached = |service: &&Service| {
        let requested = service.spec.task.networks.iter().map(|config| &config.network);
        requested.chain(&service.endpoint.ingress).any(|id| *id == network.id)
    };
    let mut services: Vec<&Service> = swarm.services.iter().filter(is_attached).collect();
    services.sort_by(|a, b| a.name().cmp(b.name()));
    services
        .into_iter()
        .map(|service| (service.name().to_owned(), self::service(network, service, swarm)))
        .collect()
}

fn service(network: &Network, service: &Service, swarm: &Swarm<'_>) -> Value {
    let vips = service.endpoint.virtual_ips.iter().filter(|vip| vip.network == network.id);
    let vips: Vec<String> = vips.map(|vip| vip.addr.addr().to_string()).collect();
    let is_attached = |task: &&Task| task.service == service.id && attachment(network, task).is_some();
    let mut tasks: Vec<&Task> = swarm.tasks.iter().filter(is_attached).collect();
    tasks.sort_by(|a, b| (a.slot, &a.id).cmp(&(b.slot, &b.id)));
    let ports = service.endpoint.mesh_ports().filter(|_| network.spec.ingress);
    let ports = ports.map(|config| {
        format!("Target: {}, Publish: {}", config.target, config.published.unwrap_or_default())
    });
    json!({
        "VIP": vips.first().cloned().unwrap_or_default(),
        "VIPs": vips,
        "Ports": ports.collect::<Vec<_>>(),
        "EndpointMode": match service.endpoint.mode {
            EndpointMode::Vip => "vip",
            EndpointMode::DnsRoundRobin => "dnsrr",
        },
        "Tasks": tasks.into_iter().map(|task| self::task(network, task, swarm)).collect::<Vec<_>>(),
    })
}

fn task(network: &Network, task: &Task, swarm: &Swarm<'_>) -> Value {
    let addresses = attachment(network, task).map(|(_, addresses)| addresses).unwrap_or_default();
    let addresses: Vec<String> = addresses.iter().map(|net| net.addr().to_string()).collect();
    let node = task.node.as_ref().and_then(|id| swarm.nodes.iter().find(|node| node.id == *id));
    json!({
        "Name": task.annotations.name,
        "ID": task.id.as_str(),
        "EndpointID": task.id.as_str(),
        "EndpointIP": addresses.first().cloned().unwrap_or_default(),
        "EndpointIPs": addresses,
        "Info": { "Host IP": node.and_then(Node::vtep).map(|vtep| vtep.to_string()).unwrap_or_default() },
        "Node": node.map(Node::hostname).unwrap_or_default(),
        "State": capitalized(task.status.state.name()),
        "Message": if task.status.err.is_empty() { &task.status.message } else { &task.status.err },
    })
}

/// The nodes that have tasks on the network, each with the names of these tasks.
pub fn peers(network: &Network, swarm: &Swarm<'_>) -> Vec<Value> {
    let mut tasks: BTreeMap<&NodeId, Vec<&str>> = BTreeMap::new();
    for task in swarm.tasks.iter().filter(|task| attachment(network, task).is_some()) {
        if let Some(node) = &task.node {
            tasks.entry(node).or_default().push(&task.annotations.name);
        }
    }
    for node in swarm.nodes.iter().filter(|node| node.networks().contains(&network.id)) {
        tasks.entry(&node.id).or_default();
    }
    let peers = swarm.nodes.iter().filter_map(|node| Some((node, tasks.get(&node.id)?)));
    let peer = |(node, tasks): (&Node, &Vec<&str>)| {
        let mut tasks = tasks.clone();
        tasks.sort_unstable();
        json!({
            "Name": node.id.as_str(),
            "IP": node.vtep().map(|addr| addr.to_string()).unwrap_or_default(),
            "Hostname": node.hostname(),
            "Tasks": tasks,
        })
    };
    peers.map(peer).collect()
}
