//! Converts HTTPS routes. They are written both as messages and as the texts of release 0.3.

mod options;
mod routing;

use self::options::{optional, proxy_protocol_in, proxy_protocol_out, subnets_in, subnets_out};
use super::Error;
use super::enums::enum_in;
use super::scalar::{duration, duration_out, each, narrow, parse_each};
use crate::field::Expected;
use crate::model::{Route, Tls};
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

impl TryFrom<RouteSpec> for Route {
    type Error = Error;

    fn try_from(spec: RouteSpec) -> Result<Self, Error> {
        let RouteSpec { host, path, port, .. } = spec;
        let invalid = |Expected(what)| Error::invalid("", format!("{host}{path}:{port}"), what);

        let default = Self::new(&host, &path, port).map_err(invalid)?;
        let route = Self {
            host: default.host,
            path: default.path,
            port: default.port,
            tls: spec.tls.map(tls_in).transpose()?.unwrap_or(default.tls),
            is_h2c: spec.h2c,
            is_sticky: spec.sticky,
            strips_prefix: spec.strip_prefix,
            is_logged: spec.log,
            timeout: duration("timeout", spec.timeout)?.unwrap_or(default.timeout),
            idle_timeout: duration("idle_timeout", spec.idle_timeout)?.unwrap_or(default.idle_timeout),
            trusted: subnets_in("trusted", spec.trusted)?,
            trusted_headers: spec.trusted_headers,
            access: optional("access", spec.access)?.unwrap_or_default(),
            cors: optional("cors", spec.cors)?,
            redirect: optional("redirect", spec.redirect)?,
            request_headers: spec.request_headers.into_iter().map(Into::into).collect(),
            response_headers: spec.response_headers.into_iter().map(Into::into).collect(),
            hsts: optional("hsts", spec.hsts)?,
            compresses: spec.compress,
            maintenance: optional("maintenance", spec.maintenance)?,
            task_tls: spec.task_tls.map(Into::into),
            proxy_protocol: spec.proxy_protocol.map(proxy_protocol_in).transpose()?,
            http_port: spec.http_port.map(|port| narrow("http_port", port, "a port")).transpose()?,
            weight: spec.weight.map(|weight| narrow("weight", weight, "0 to 1000")).transpose()?,
        };
        route.check_options().map_err(invalid)?;

        let is_missing = |name: &&String| !route.options().iter().any(|option| option.name == name.as_str());
        match spec.required_options.iter().find(is_missing) {
            Some(name) => Err(Error::invalid("required_options", name, "an option that this version knows")),
            None => Ok(route),
        }
    }
}

impl From<&Route> for RouteSpec {
    fn from(route: &Route) -> Self {
        let tls = match &route.tls {
            Tls::Acme => route_spec::Tls::Mode(Mode::Acme.into()),
            Tls::Internal => route_spec::Tls::Mode(Mode::Internal.into()),
            Tls::AcmeDns => route_spec::Tls::Mode(Mode::AcmeDns.into()),
            Tls::Default => route_spec::Tls::Mode(Mode::Default.into()),
            Tls::Passthrough => route_spec::Tls::Mode(Mode::Passthrough.into()),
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
            trusted: subnets_out(&route.trusted),
            trusted_headers: route.trusted_headers.clone(),
            access: (!route.access.is_open()).then(|| (&route.access).into()),
            cors: route.cors.as_ref().map(Into::into),
            redirect: route.redirect.as_ref().map(Into::into),
            request_headers: route.request_headers.iter().map(Into::into).collect(),
            response_headers: route.response_headers.iter().map(Into::into).collect(),
            hsts: route.hsts.map(Into::into),
            compress: route.compresses,
            maintenance: route.maintenance.as_ref().map(Into::into),
            task_tls: route.task_tls.as_ref().map(Into::into),
            proxy_protocol: route.proxy_protocol.map(proxy_protocol_out),
            http_port: route.http_port.map(Into::into),
            weight: route.weight.map(Into::into),
            required_options: Vec::new(),
        }
    }
}

fn tls_in(tls: route_spec::Tls) -> Result<Tls, Error> {
    Ok(match tls {
        route_spec::Tls::Secret(name) => Tls::Secret(name),
        route_spec::Tls::Mode(mode) => match enum_in::<Mode, Mode>("mode", mode)? {
            Mode::Acme => Tls::Acme,
            Mode::Internal => Tls::Internal,
            Mode::AcmeDns => Tls::AcmeDns,
            Mode::Default => Tls::Default,
            Mode::Passthrough => Tls::Passthrough,
            Mode::None => Tls::None,
        },
    })
}
