//! Lists what the routes of a service use outside of its stack.

use proto::model::{DataKind, Route, ServiceSpec, Tls};

use super::{ForeignResource, is_own_service};
use crate::rules::rights::ownership::Ownership;

/// A longer path, or a name below a wildcard, would take requests and cookies from the other stack. The catch-all
/// gets the requests for every stack whose route is missing.
pub(in crate::rules::rights) fn locations(
    ownership: &Ownership<'_>,
    spec: &ServiceSpec,
) -> Vec<ForeignResource> {
    let routes = ownership.tables.routes();
    let is_shared = |route: &Route| {
        let hosts = routes.hosts().filter(|host| host.overlaps(&route.host));
        let mut sharing = hosts.flat_map(|host| routes.by_host(host));
        sharing.any(|(other, _)| other.spec.annotations.stack() != spec.annotations.stack())
    };
    let is_split = |route: &Route| {
        routes.shares(route).any(|(other, _)| other.spec.annotations.stack() != spec.annotations.stack())
    };

    let claim = |route: &Route| ForeignResource::Route {
        host: route.host.clone(),
        path: route.path.clone(),
        tls: route.tls.clone(),
        weight: route.weight,
        protections: is_split(route).then(|| Box::new((route.access.clone(), route.maintenance.clone()))),
    };
    spec.routes.iter().filter(|route| route.host.is_catch_all() || is_shared(route)).map(claim).collect()
}

pub(in crate::rules::rights) fn data(ownership: &Ownership<'_>, spec: &ServiceSpec) -> Vec<ForeignResource> {
    let is_own = |kind, name: &str| {
        let version = ownership.tables.data_objects().by_name(kind, name);
        version.is_some_and(|version| version.spec.annotations.stack() == spec.annotations.stack())
    };

    let mut found = Vec::new();
    for route in &spec.routes {
        if let Some(secret) = route.secret().filter(|name| !is_own(DataKind::Secret, name)) {
            found.push(ForeignResource::Certificate { secret: secret.into(), host: route.host.clone() });
        }
        if route.tls == Tls::Default {
            found.push(ForeignResource::DefaultCertificate(route.host.clone()));
        }
        for (role, kind, name) in route.files().filter(|(_, kind, name)| !is_own(*kind, name)) {
            found.push(ForeignResource::RouteFile { role, kind, name: name.into() });
        }
    }
    found
}

/// The proxy calls the server from the node's own network, and shows its refusals to the client.
pub(in crate::rules::rights) fn auth_servers(
    ownership: &Ownership<'_>,
    spec: &ServiceSpec,
) -> Vec<ForeignResource> {
    let servers = spec.routes.iter().filter_map(|route| route.access.forward_auth.as_ref());
    servers
        .filter(|auth| !auth.url.service().is_some_and(|name| is_own_service(ownership, spec, name)))
        .map(|auth| ForeignResource::AuthServer(auth.clone()))
        .collect()
}
