//! The HTTP routes of all services, by host name. A route is no object: it is part of its service's spec.

use proto::model::{HostName, Route, Service, ServiceId};

use super::index::Index;
use super::table::Table;

#[derive(Clone, Copy)]
pub struct Routes<'a> {
    pub(super) services: &'a Table<Service>,
    pub(super) by_host: &'a Index<HostName, (ServiceId, usize)>,
}

impl<'a> Routes<'a> {
    pub fn hosts(self) -> impl Iterator<Item = &'a HostName> {
        self.by_host.keys()
    }

    pub fn iter(self) -> impl Iterator<Item = (&'a Service, &'a Route)> {
        self.hosts().flat_map(move |host| self.by_host(host))
    }

    pub fn by_host(self, host: &HostName) -> impl Iterator<Item = (&'a Service, &'a Route)> + use<'a> {
        self.by_host.values(host).filter_map(move |(service, position)| {
            let service = &**self.services.get(service)?;
            Some((service, service.spec.routes.get(*position)?))
        })
    }

    /// Finds a route with the same host name and path in a service other than `own`.
    pub fn conflict(self, own: &ServiceId, route: &Route) -> Option<(&'a Service, &'a Route)> {
        self.by_host(&route.host).find(|(service, other)| service.id != *own && other.path == route.path)
    }

    /// The route that chooses the certificate of a host name: the one with TLS and the shortest path.
    pub fn certifying(self, host: &HostName) -> Option<&'a Route> {
        let routes = self.by_host(host).map(|(_, route)| route);
        routes
            .filter(|route| route.tls.has_own_certificate())
            .min_by_key(|route| (route.path.len(), &route.path))
    }
}
