//! Converts HTTPS routes. They are written both as messages and as the texts of release 0.3.

use super::Error;
use super::enums::enum_in;
use super::scalar::{duration, duration_out, each, parse_each, subnet};
use crate::field::Expected;
use crate::model::{Route, Tls};
use crate::route::Routing;
use crate::wire::route_spec::{self, Mode};
use crate::wire::{self, RouteSpec};

pub(super) fn routes_in(specs: Vec<RouteSpec>, texts: Vec<String>) -> Result<Vec<Route>, Error> {
    if specs.is_empty() { parse_each("routes", texts) } else { each("routes", specs, Route::try_from) }
}

impl wire::ServiceSpec {
    pub fn read_routes(&self) -> Result<Vec<Route>, Error> {
        routes_in(self.route_specs.clone(), self.routes.clone())
    }

    pub fn set_routes(&mut self, routes: &[Route]) {
        self.route_specs = routes.iter().map(Into::into).collect();
        self.routes = routes.iter().map(ToString::to_string).collect();
    }
}

impl Routing {
    /// Reads each route by itself, so that a proxy can serve those that it understands.
    pub fn read_routes(&self) -> Vec<Result<Route, Error>> {
        if !self.route_specs.is_empty() {
            return self.route_specs.iter().cloned().map(Route::try_from).collect();
        }

        let parse = |text: &String| text.parse().map_err(|Expected(what)| Error::invalid("", text, what));
        self.routes.iter().map(parse).collect()
    }
}

impl TryFrom<RouteSpec> for Route {
    type Error = Error;

    fn try_from(spec: RouteSpec) -> Result<Self, Error> {
        let RouteSpec {
            host,
            path,
            port,
            tls,
            h2c,
            sticky,
            strip_prefix,
            log,
            timeout,
            idle_timeout,
            trusted,
        } = spec;
        let invalid = |Expected(what)| Error::invalid("", format!("{host}{path}:{port}"), what);

        let default = Self::new(&host, &path, port).map_err(invalid)?;
        let route = Self {
            tls: tls.map(tls_in).transpose()?.unwrap_or(default.tls),
            is_h2c: h2c,
            is_sticky: sticky,
            strips_prefix: strip_prefix,
            is_logged: log,
            timeout: duration("timeout", timeout)?.unwrap_or(default.timeout),
            idle_timeout: duration("idle_timeout", idle_timeout)?.unwrap_or(default.idle_timeout),
            trusted: each("trusted", trusted, |text| subnet("", &text))?,
            ..default
        };

        route.check_options().map_err(invalid)?;
        Ok(route)
    }
}

impl From<&Route> for RouteSpec {
    fn from(route: &Route) -> Self {
        let tls = match &route.tls {
            Tls::Acme => route_spec::Tls::Mode(Mode::Acme.into()),
            Tls::Internal => route_spec::Tls::Mode(Mode::Internal.into()),
            Tls::None => route_spec::Tls::Mode(Mode::None.into()),
            Tls::Secret(name) => route_spec::Tls::Secret(name.clone()),
        };

        Self {
            host: route.host.to_string(),
            path: route.path.clone(),
            port: route.port.into(),
            tls: Some(tls),
            h2c: route.is_h2c,
            sticky: route.is_sticky,
            strip_prefix: route.strips_prefix,
            log: route.is_logged,
            timeout: duration_out(route.timeout),
            idle_timeout: duration_out(route.idle_timeout),
            trusted: route.trusted.iter().map(ToString::to_string).collect(),
        }
    }
}

fn tls_in(tls: route_spec::Tls) -> Result<Tls, Error> {
    Ok(match tls {
        route_spec::Tls::Secret(name) => Tls::Secret(name),
        route_spec::Tls::Mode(mode) => match enum_in::<Mode, Mode>("mode", mode)? {
            Mode::Acme => Tls::Acme,
            Mode::Internal => Tls::Internal,
            Mode::None => Tls::None,
        },
    })
}
