//! The fields that `network inspect --verbose` adds: services with their tasks, and the tunnel addresses of
//! the nodes.
//!
//! Docker shows what its own node has learnt by gossip; here the data is that of the managers, for the whole
//! swarm.

use std::collections::BTreeMap;

use proto::model::{Network, Node, NodeId, Service, Task};

use super::{Swarm, attachment, peer};
use crate::answer::network as json;
use crate::parts::texts;
use crate::service::endpoint_mode;
use crate::units::capitalized;

pub fn services(network: &Network, swarm: &Swarm<'_>) -> BTreeMap<String, json::Service> {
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

fn service(network: &Network, service: &Service, swarm: &Swarm<'_>) -> json::Service {
    let vips = service.endpoint.virtual_ips.iter().filter(|vip| vip.network == network.id);
    let vips: Vec<String> = vips.map(|vip| vip.addr.addr().to_string()).collect();
    let is_attached = |task: &&Task| task.service == service.id && attachment(network, task).is_some();
    let mut tasks: Vec<&Task> = swarm.tasks.iter().filter(is_attached).collect();
    tasks.sort_by(|a, b| (a.slot, &a.id).cmp(&(b.slot, &b.id)));
    let ports = service.endpoint.mesh_ports().filter(|_| network.spec.ingress);
    let ports = ports.map(|config| {
        format!("Target: {}, Publish: {}", config.target, config.published.unwrap_or_default())
    });
    json::Service {
        vip: vips.first().cloned().unwrap_or_default(),
        vips,
        ports: ports.collect(),
        tasks: tasks.into_iter().map(|task| self::task(network, task, swarm)).collect(),
        endpoint_mode: endpoint_mode(service.endpoint.mode).into(),
    }
}

fn task(network: &Network, task: &Task, swarm: &Swarm<'_>) -> json::Task {
    let addresses = attachment(network, task).map(|(_, addresses)| addresses).unwrap_or_default();
    let addresses: Vec<String> = addresses.iter().map(|net| net.addr().to_string()).collect();
    let node = task.node.as_ref().and_then(|id| swarm.nodes.iter().find(|node| node.id == *id));
    json::Task {
        name: task.annotations.name.clone(),
        id: task.id.to_string(),
        endpoint_id: task.id.to_string(),
        endpoint_ip: addresses.first().cloned().unwrap_or_default(),
        endpoint_ips: addresses,
        info: json::TaskInfo {
            host_ip: node.and_then(Node::vtep).map(|vtep| vtep.to_string()).unwrap_or_default(),
        },
        node: node.map(Node::hostname).unwrap_or_default().into(),
        state: capitalized(task.status.state.name()),
        message: if task.status.err.is_empty() { &task.status.message } else { &task.status.err }.clone(),
    }
}

/// The nodes that have tasks on the network, each with the names of these tasks.
pub fn peers(network: &Network, swarm: &Swarm<'_>) -> Vec<json::Peer> {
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
    let with_tasks = |(node, tasks): (&Node, &Vec<&str>)| {
        let mut tasks = texts(tasks);
        tasks.sort_unstable();
        json::Peer { hostname: Some(node.hostname().into()), tasks: Some(tasks), ..peer(node) }
    };
    peers.map(with_tasks).collect()
}
