//! Routes, certificates and issuers.

use proto::model::{HostCertificate, HostName, Issuer, Route, Service, ServiceId, Tls};

use super::Rules;
use crate::state::tables::Tables;

impl Rules for HostCertificate {}

impl Rules for Issuer {}

impl Tables {
    pub fn routed_hosts(&self) -> impl Iterator<Item = &HostName> {
        self.routes.keys()
    }

    pub fn routes(&self) -> impl Iterator<Item = (&Service, &Route)> {
        self.routed_hosts().flat_map(|host| self.routes_of(host))
    }

    pub fn routes_of<'a>(
        &'a self,
        host: &HostName,
    ) -> impl Iterator<Item = (&'a Service, &'a Route)> + use<'a> {
        self.routes.get(host).into_iter().flatten().filter_map(|(service, position)| {
            let service = &**self.service(service)?;
            Some((service, service.spec.routes.get(*position)?))
        })
    }

    /// Finds a route with the same host name and path in a service other than `own`.
    pub fn route_conflict(&self, own: &ServiceId, route: &Route) -> Option<(&Service, &Route)> {
        self.routes_of(&route.host).find(|(service, other)| service.id != *own && other.path == route.path)
    }

    /// The route that chooses the certificate of a host name: the one with TLS and the shortest path.
    pub fn certifying_route(&self, host: &HostName) -> Option<&Route> {
        let routes = self.routes_of(host).map(|(_, route)| route);
        routes.filter(|route| route.tls != Tls::None).min_by_key(|route| (route.path.len(), &route.path))
    }
}
