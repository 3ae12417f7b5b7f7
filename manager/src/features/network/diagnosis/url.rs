//! A URL as the destination of a trace, and the route that serves it.

use std::fmt;

use http::Uri;
use proto::model::{HTTP_PORT, HTTPS_PORT, Route, Service};
use raft_store::Tables;

use super::target::HostAndPort;
use crate::error::Error;

pub(super) struct Url(Uri);

impl Url {
    /// `None` for a destination without a scheme.
    pub fn parse(destination: &str) -> Result<Option<Self>, Error> {
        if !destination.contains("://") {
            return Ok(None);
        }
        let is_plain = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https")) && url.port().is_none();
        let invalid = || {
            Error::invalid(
                "destination",
                destination,
                "the URL of a route is needed, such as https://shop.example.com/api",
            )
        };
        Ok(Some(Self(destination.parse().ok().filter(is_plain).ok_or_else(invalid)?)))
    }

    pub fn host_and_port(&self) -> HostAndPort {
        let port = if self.0.scheme_str() == Some("https") { HTTPS_PORT } else { HTTP_PORT };
        HostAndPort { host: self.0.host().unwrap_or_default().to_ascii_lowercase(), port: Some(port) }
    }

    /// The port on which the route's tasks get this URL.
    pub fn task_port(&self, route: &Route) -> u16 {
        route.http_port.filter(|_| self.0.scheme_str() == Some("http")).unwrap_or(route.port)
    }

    pub fn route<'a>(&self, tables: &'a Tables) -> Option<(&'a Service, &'a Route)> {
        tables.routes().find(&self.host_and_port().host, self.0.path())
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
