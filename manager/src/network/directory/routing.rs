//! Builds the routes of a service for the directory. Only entry nodes get them, since they contain private keys.

use std::collections::BTreeSet;

use proto::capabilities::Capability;
use proto::model::{NetworkId, NodeId, Service};
use proto::network::ServicePorts;
use proto::route::{HostKeys, Routing};
use raft_store::Tables;

pub fn is_entry(tables: &Tables, network: &NetworkId, node: &NodeId) -> bool {
    tables
        .node(node)
        .is_some_and(|node| node.attachment(network).is_some() && node.has_reported(Capability::Routes))
}

pub fn of(tables: &Tables, network: &NetworkId, service: &Service, recipient: &NodeId) -> Option<Routing> {
    let routes = &service.spec.routes;
    if routes.is_empty() || !is_entry(tables, network, recipient) {
        return None;
    }
    let hosts = BTreeSet::from_iter(
        routes.iter().filter(|route| route.tls.has_own_certificate()).map(|route| &route.host),
    );
    let keys = hosts.into_iter().filter_map(|host| tables.host_certificates().get(host)).map(|certificate| {
        HostKeys {
            host: certificate.id.to_string(),
            pem: certificate.issued.as_ref().map(|issued| issued.pem.expose().clone()).unwrap_or_default(),
            key_authorization: certificate
                .order
                .as_ref()
                .map(|order| order.key_authorization.clone())
                .unwrap_or_default(),
        }
    });
    Some(Routing {
        service_name: service.name().into(),
        hosts: keys.collect(),
        wants_tasks: wants_tasks(service),
        ..Routing::of(routes)
    })
}

/// Returns whether requests should wait for the replacement of a task.
pub fn wants_tasks(service: &Service) -> bool {
    !service.spec.routes.is_empty() && service.spec.mode.replicas() != Some(0) && !service.is_stopped()
}

/// Returns whether an order waits until the nodes have confirmed the entry.
pub fn has_challenge(entry: &ServicePorts) -> bool {
    entry.routing.iter().flat_map(|routing| &routing.hosts).any(|host| !host.key_authorization.is_empty())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::capabilities::{self, Capabilities};

    use super::*;
    use crate::fixtures::{network, network_id, node, node_id, put, service, store, task};

    #[tokio::test]
    async fn a_node_that_only_runs_a_task_gets_no_routes() {
        let (store, mut service, mut nodes) = (store().await, service(1, &[1]), [node(1), node(2)]);
        for node in &mut nodes {
            node.description
                .as_mut()
                .unwrap()
                .engine
                .labels
                .insert(capabilities::LABEL.into(), Capabilities::OWN.to_string());
        }
        nodes[0].attachments = task(9, &service, 1, &[1]).attachments;
        Arc::make_mut(&mut service.spec).routes = vec!["wiki.internal:80".parse().unwrap()];
        put(&store, [network(1)]).await;
        put(&store, nodes).await;
        put(&store, [service.clone()]).await;
        put(&store, [task(1, &service, 2, &[1])]).await;
        let gets_routes =
            [1, 2].map(|node| of(&store.view(), &network_id(1), &service, &node_id(node)).is_some());
        assert_eq!(gets_routes, [true, false]);
    }
}
