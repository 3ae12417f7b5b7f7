//! Splits an endpoint into its node, its template and the fields that only its task has, and joins them again.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use proto::model::TaskId;
use proto::network::Endpoint;

use crate::flags::{LOST, READY, STARTING};

/// A row of the table of tasks.
#[derive(Debug, PartialEq, Eq)]
pub struct Row {
    pub node: u32,
    pub template: u32,
    pub task: TaskFields,
}

#[derive(Debug, PartialEq, Eq)]
pub struct TaskFields {
    pub id: u128,
    /// 0 for a task of a global service.
    pub slot: u64,
    pub addresses: Vec<IpAddr>,
}

pub struct Parts {
    pub node: Endpoint,
    pub template: Endpoint,
    pub task: TaskFields,
    pub flags: u64,
}

/// Returns `None` if the parts would not give the same endpoint again.
pub fn split(endpoint: &Endpoint) -> Option<Parts> {
    let addresses = endpoint.addresses.iter().map(|text| text.parse().ok());
    let task = TaskFields {
        id: u128::from_str_radix(&endpoint.task_id, 36).ok()?,
        slot: endpoint.task_name.rsplit('.').nth(1).and_then(|slot| slot.parse().ok()).unwrap_or(0),
        addresses: addresses.collect::<Option<_>>()?,
    };
    let family = |address: &IpAddr| match address {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.to_string(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.to_string(),
    };
    let node = Endpoint {
        node_id: endpoint.node_id.clone(),
        vtep: endpoint.vtep.clone(),
        sources: endpoint.sources.clone(),
        ..Endpoint::default()
    };
    let template = Endpoint {
        addresses: task.addresses.iter().map(family).collect(),
        service_id: endpoint.service_id.clone(),
        service_name: endpoint.service_name.clone(),
        stack: endpoint.stack.clone(),
        aliases: endpoint.aliases.clone(),
        hostname: endpoint.hostname.clone(),
        earlier_ports: endpoint.earlier_ports.clone(),
        ..Endpoint::default()
    };
    let flags = [(endpoint.ready, READY), (endpoint.starting, STARTING), (endpoint.lost, LOST)];
    let flags = flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)).sum();
    (join(&node, &template, &task, flags) == *endpoint).then_some(Parts { node, template, task, flags })
}

pub fn join(node: &Endpoint, template: &Endpoint, task: &TaskFields, flags: u64) -> Endpoint {
    let task_id = String::from(TaskId::from_random(task.id));
    let task_name = match (template.service_name.as_str(), task.slot) {
        // The ingress network has no names.
        ("", _) => String::new(),
        (service, 0) => format!("{service}.{}.{task_id}", node.node_id),
        (service, slot) => format!("{service}.{slot}.{task_id}"),
    };
    Endpoint {
        task_id,
        task_name,
        node_id: node.node_id.clone(),
        vtep: node.vtep.clone(),
        sources: node.sources.clone(),
        mac: ethernet::interface_mac(task.addresses.iter().copied())
            .map(|mac| mac.0.into())
            .unwrap_or_default(),
        addresses: task.addresses.iter().map(IpAddr::to_string).collect(),
        ready: flags & READY != 0,
        starting: flags & STARTING != 0,
        lost: flags & LOST != 0,
        ..template.clone()
    }
}
