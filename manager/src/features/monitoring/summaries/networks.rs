//! The overlay networks, each with its services and the nodes that it reaches.

use std::sync::Arc;

use proto::model::{DefaultPolicy, Network, Node, Service};
use proto::stats::network_summary::{Link, Member};
use proto::stats::{Condition, NetworkList, NetworkSummary, Query, Severity};

use super::nodes::address;
use super::query::Selection;
use crate::error::Error;
use crate::features::monitoring::problems::networks::{judge, keys, subnets};
use crate::features::monitoring::problems::{Snapshot, nodes, services};

/// The number of services, and of nodes, that a map can show.
const MAX_MEMBERS: usize = 12;
const MAX_PORTS: usize = 8;

pub(super) fn list(snapshot: &Snapshot, query: &Query) -> Result<NetworkList, Error> {
    let selection = Selection::new(query)?;
    let networks =
        overlays(snapshot, &selection).filter(|network| selection.has(network.id.as_str(), network.name()));
    let judged = networks.map(|network| (network, judge(snapshot, network))).collect();
    let (judged, total) = selection.page(judged, |(network, condition): &(&Network, Condition)| {
        (condition.severity(), (condition.severity() == Severity::Idle, network.spec.ingress, network.name()))
    });
    let networks =
        judged.into_iter().map(|(network, condition)| summary(snapshot, &selection, network, condition));
    Ok(NetworkList { networks: networks.collect(), total })
}

fn overlays<'a>(snapshot: &'a Snapshot, selection: &Selection<'_>) -> impl Iterator<Item = &'a Network> {
    let overlays =
        snapshot.tables.networks().iter().map(Arc::as_ref).filter(|network| network.vni().is_some());
    overlays.filter(|network| selection.has_stack_of(&network.spec.annotations))
}

fn summary(
    snapshot: &Snapshot,
    selection: &Selection<'_>,
    network: &Network,
    condition: Condition,
) -> NetworkSummary {
    let tables = &snapshot.tables;
    let is_attached = |service: &&Service| {
        service.endpoint.ingress.as_ref() == Some(&network.id)
            || service.spec.task.networks.iter().any(|it| it.network == network.id)
    };
    let services = tables.services().by_network(&network.id).map(Arc::as_ref).filter(is_attached);
    let (services, total_services) =
        first(services.filter(|it| selection.has_stack_of(&it.spec.annotations)), Service::name);
    let (nodes, total_nodes) = first(
        tables.network_usage().nodes_on(&network.id).filter_map(|id| Some(&**tables.node(id)?)),
        Node::name,
    );
    let links = (0..).zip(&services).flat_map(|(row, service)| {
        (0..).zip(&nodes).map(move |(column, node)| Link {
            service: row,
            node: column,
            tasks: tables.tasks().load().of_service_on(&service.id, &node.id).live,
        })
    });
    NetworkSummary {
        id: network.id.to_string(),
        name: network.name().into(),
        condition: Some(condition),
        vni: network.vni().unwrap_or_default(),
        has_multicast: network.spec.has_multicast(),
        subnets: subnets(snapshot, network),
        keys: keys(snapshot, network),
        links: links.filter(|link| link.tasks > 0).collect(),
        services: services.iter().map(|service| service_member(snapshot, network, service)).collect(),
        nodes: nodes.iter().map(|node| node_member(snapshot, node)).collect(),
        total_services,
        total_nodes,
        policy: policy(snapshot, network).into(),
        has_flows: !network.spec.ingress,
    }
}

/// The first by name, and the number of all.
fn first<'a, T>(all: impl Iterator<Item = &'a T>, name: fn(&T) -> &str) -> (Vec<&'a T>, u32) {
    let mut all = Vec::from_iter(all);
    let total = all.len() as u32;
    all.sort_by_cached_key(|member| name(member));
    all.truncate(MAX_MEMBERS);
    (all, total)
}

fn service_member(snapshot: &Snapshot, network: &Network, service: &Service) -> Member {
    let vip = service.endpoint.virtual_ips.iter().find(|vip| vip.network == network.id);
    Member {
        id: service.id.to_string(),
        name: service.name().into(),
        severity: services::judge(snapshot, service).condition.severity,
        addr: vip.map(|vip| vip.addr.addr().to_string()).unwrap_or_default(),
        ports: service
            .endpoint
            .ports
            .iter()
            .filter_map(|config| Some(config.port()?.to_string()))
            .take(MAX_PORTS)
            .collect(),
    }
}

fn node_member(snapshot: &Snapshot, node: &Node) -> Member {
    Member {
        id: node.id.to_string(),
        name: node.name().into(),
        severity: nodes::judge(snapshot, node).severity,
        addr: address(node).into(),
        ports: Vec::new(),
    }
}

fn policy(snapshot: &Snapshot, network: &Network) -> &'static str {
    match network.spec.default_policy() {
        DefaultPolicy::Deny => "denies by default",
        DefaultPolicy::Audit => "audits by default",
        DefaultPolicy::Allow if snapshot.tables.network_usage().has_policy(&network.id) => "has rules",
        DefaultPolicy::Allow => "",
    }
}
