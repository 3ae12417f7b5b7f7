//! Builds routes and the proxy's settings for the directory. Only entry nodes get them, since they contain secrets.

use std::collections::{BTreeMap, BTreeSet};

use proto::capabilities::Capability;
use proto::model::{DataKind, NetworkId, NodeId, Route, Service, ServiceId};
use proto::network::ServicePorts;
use proto::route::{HostKeys, ProxySettings, RouteFile, Routing};
use raft_store::{Change, Object, Tables};

use crate::infra::reconcile::versions;

pub fn is_entry(tables: &Tables, network: &NetworkId, node: &NodeId) -> bool {
    tables.node(node).is_some_and(|node| {
        node.attachment(network).is_some()
            && node.has_reported(Capability::Routes)
            && !node.stays_out_of_routes()
    })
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
        files: files(tables, routes),
        auth_services: auth_services(tables, routes),
        ..Routing::of(routes)
    })
}

fn files(tables: &Tables, routes: &[Route]) -> Vec<RouteFile> {
    let names = BTreeSet::from_iter(routes.iter().flat_map(Route::files).map(|(_, kind, name)| (kind, name)));
    names
        .into_iter()
        .filter_map(|(kind, name)| Some(RouteFile::new(kind, name, content(tables, kind, name)?)))
        .collect()
}

fn content(tables: &Tables, kind: DataKind, name: &str) -> Option<Vec<u8>> {
    Some(tables.data_objects().by_name(kind, name)?.spec.data.expose().clone())
}

fn auth_services(tables: &Tables, routes: &[Route]) -> BTreeMap<String, String> {
    let names = routes.iter().filter_map(Route::auth_service);
    names.filter_map(|name| Some((name.into(), tables.services().by_name(name)?.id.to_string()))).collect()
}

pub fn settings(tables: &Tables, network: &NetworkId, recipient: &NodeId) -> Option<ProxySettings> {
    if !is_entry(tables, network, recipient) {
        return None;
    }

    let config = &tables.cluster()?.spec.proxy;
    let pem = config.default_certificate.as_ref().and_then(|name| content(tables, DataKind::Secret, name));
    Some(ProxySettings {
        proxy_protocol_from: config.proxy_protocol_from.iter().map(ToString::to_string).collect(),
        default_certificate: pem.unwrap_or_default(),
    })
}

pub fn changes_settings(change: &Change, tables: &Tables) -> bool {
    match (&change.before, &change.after) {
        (Some(Object::Cluster(before)), Some(Object::Cluster(after))) => {
            before.spec.proxy != after.spec.proxy
        }
        (_, Some(Object::DataObject(version))) => {
            tables.cluster().is_some_and(|cluster| cluster.spec.proxy.uses(version))
        }
        _ => false,
    }
}

/// The services whose routes name the changed secret, config or service.
pub fn dependents(change: &Change, tables: &Tables) -> Vec<ServiceId> {
    let with_route = |depends: &dyn Fn(&Route) -> bool| {
        let routes = tables.routes().iter().filter(|(_, route)| depends(route));
        Vec::from_iter(routes.map(|(service, _)| service.id.clone()))
    };

    if let Some(Object::DataObject(version)) = &change.after {
        return with_route(&|route| route.files().any(|(_, kind, name)| version.is_named(kind, name)));
    }

    // Only a service with routes can be asked, which spares all others the search.
    let (before, after) = versions(change, Object::as_service);
    let names =
        [before, after].map(|service| service.filter(|it| !it.spec.routes.is_empty()).map(|it| it.name()));
    if names[0] == names[1] {
        return Vec::new();
    }
    with_route(&|route| route.auth_service().is_some_and(|asked| names.contains(&Some(asked))))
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
    use crate::fixtures::{cluster, network, network_id, node, node_id, put, service, store, task};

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

        put(&store, [cluster()]).await;
        let gets_settings =
            [1, 2].map(|node| settings(&store.view(), &network_id(1), &node_id(node)).is_some());
        assert_eq!(gets_settings, [true, false]);
    }
}
