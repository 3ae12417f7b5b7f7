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

    /// The routes with the same host name and path. There are several if weights split the route.
    pub fn shares<'r>(
        self,
        route: &'r Route,
    ) -> impl Iterator<Item = (&'a Service, &'a Route)> + use<'a, 'r> {
        self.by_host(&route.host).filter(|(_, other)| other.path == route.path)
    }

    /// Like [`shares`](Self::shares), for a [location](Route::location).
    pub fn at<'l>(self, location: &'l str) -> impl Iterator<Item = (&'a Service, &'a Route)> + use<'a, 'l> {
        let (host, path) = location.split_at(location.find('/').unwrap_or(location.len()));
        self.by_host(&host.into()).filter(move |(_, route)| route.path == path)
    }

    /// Finds a route of a service other than `own` that rules this one out: only one share may lack a weight.
    pub fn conflict(self, own: &ServiceId, route: &Route) -> Option<(&'a Service, &'a Route)> {
        if route.weight.is_some() {
            return None;
        }
        self.shares(route).find(|(service, other)| service.id != *own && other.weight.is_none())
    }

    /// The route that gets a request, as in the proxy.
    pub fn find(self, host: &str, path: &str) -> Option<(&'a Service, &'a Route)> {
        HostName::candidates(host).find_map(|host| {
            let matching = self.by_host(&host).filter(|(_, route)| route.matches_path(path));
            matching.max_by_key(|(_, route)| (route.path.len(), route.weight != Some(0)))
        })
    }

    /// The route that chooses the certificate of a host name: the one with TLS and the shortest path.
    pub fn certifying(self, host: &HostName) -> Option<&'a Route> {
        let routes = self.by_host(host).map(|(_, route)| route);
        routes
            .filter(|route| route.tls.has_own_certificate())
            .min_by_key(|route| (route.path.len(), &route.path))
    }
}
