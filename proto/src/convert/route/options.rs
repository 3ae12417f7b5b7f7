//! Converts the options of a route. The model checks their values.

use ipnet::IpNet;

use crate::convert::scalar::{duration, duration_or_zero, duration_out, each, narrow, parse, subnet};
use crate::convert::{Error, Within};
use crate::model::{
    Cors, DataKind, ForwardAuth, HeaderEdit, Hsts, Maintenance, ProxyProtocol, RateLimit, Redirect,
    RouteAccess, TaskRoots, TaskTls,
};
use crate::wire::route_spec as wire;
use crate::wire::route_spec::task_tls::Roots;

pub(super) fn optional<W, M: TryFrom<W, Error = Error>>(
    field: &str,
    value: Option<W>,
) -> Result<Option<M>, Error> {
    value.map(M::try_from).transpose().within(field)
}

pub(super) fn subnets_in(field: &str, texts: Vec<String>) -> Result<Vec<IpNet>, Error> {
    each(field, texts, |text| subnet("", &text))
}

pub(super) fn subnets_out(subnets: &[IpNet]) -> Vec<String> {
    subnets.iter().map(ToString::to_string).collect()
}

pub(super) fn proxy_protocol_in(version: u32) -> Result<ProxyProtocol, Error> {
    match version {
        1 => Ok(ProxyProtocol::V1),
        2 => Ok(ProxyProtocol::V2),
        _ => Err(Error::invalid("proxy_protocol", version, "1 or 2")),
    }
}

pub(super) const fn proxy_protocol_out(version: ProxyProtocol) -> u32 {
    match version {
        ProxyProtocol::V1 => 1,
        ProxyProtocol::V2 => 2,
    }
}

impl TryFrom<wire::Access> for RouteAccess {
    type Error = Error;

    fn try_from(access: wire::Access) -> Result<Self, Error> {
        Ok(Self {
            allowed: subnets_in("allowed", access.allowed)?,
            basic_auth: access.basic_auth,
            forward_auth: optional("forward_auth", access.forward_auth)?,
            rate_limit: optional("rate_limit", access.rate_limit)?,
            max_body_bytes: access.max_body_bytes,
        })
    }
}

impl From<&RouteAccess> for wire::Access {
    fn from(access: &RouteAccess) -> Self {
        Self {
            allowed: subnets_out(&access.allowed),
            basic_auth: access.basic_auth.clone(),
            forward_auth: access.forward_auth.as_ref().map(Into::into),
            rate_limit: access.rate_limit.map(Into::into),
            max_body_bytes: access.max_body_bytes,
        }
    }
}

impl TryFrom<wire::ForwardAuth> for ForwardAuth {
    type Error = Error;

    fn try_from(auth: wire::ForwardAuth) -> Result<Self, Error> {
        Ok(Self {
            url: parse("url", &auth.url, "an HTTP or HTTPS URL")?,
            headers: auth.headers,
            keeps_method: auth.keep_method,
        })
    }
}

impl From<&ForwardAuth> for wire::ForwardAuth {
    fn from(auth: &ForwardAuth) -> Self {
        Self { url: auth.url.to_string(), headers: auth.headers.clone(), keep_method: auth.keeps_method }
    }
}

impl TryFrom<wire::RateLimit> for RateLimit {
    type Error = Error;

    fn try_from(limit: wire::RateLimit) -> Result<Self, Error> {
        Ok(Self {
            requests: limit.requests,
            period: duration_or_zero("period", limit.period)?,
            burst: limit.burst.unwrap_or(limit.requests),
        })
    }
}

impl From<RateLimit> for wire::RateLimit {
    fn from(limit: RateLimit) -> Self {
        Self { requests: limit.requests, period: duration_out(limit.period), burst: Some(limit.burst) }
    }
}

impl TryFrom<wire::Cors> for Cors {
    type Error = Error;

    fn try_from(cors: wire::Cors) -> Result<Self, Error> {
        Ok(Self {
            origins: cors.origins,
            methods: cors.methods,
            headers: cors.headers,
            exposed_headers: cors.exposed_headers,
            allows_credentials: cors.credentials,
            max_age: duration("max_age", cors.max_age)?,
        })
    }
}

impl From<&Cors> for wire::Cors {
    fn from(cors: &Cors) -> Self {
        Self {
            origins: cors.origins.clone(),
            methods: cors.methods.clone(),
            headers: cors.headers.clone(),
            exposed_headers: cors.exposed_headers.clone(),
            credentials: cors.allows_credentials,
            max_age: cors.max_age.and_then(duration_out),
        }
    }
}

impl TryFrom<wire::Redirect> for Redirect {
    type Error = Error;

    fn try_from(redirect: wire::Redirect) -> Result<Self, Error> {
        let status = redirect.status.unwrap_or(Self::DEFAULT_STATUS.into());
        Ok(Self { target: redirect.target, status: narrow("status", status, "an HTTP status")? })
    }
}

impl From<&Redirect> for wire::Redirect {
    fn from(redirect: &Redirect) -> Self {
        Self { target: redirect.target.clone(), status: Some(redirect.status.into()) }
    }
}

impl From<wire::HeaderEdit> for HeaderEdit {
    fn from(edit: wire::HeaderEdit) -> Self {
        Self { name: edit.name, value: edit.value }
    }
}

impl From<&HeaderEdit> for wire::HeaderEdit {
    fn from(edit: &HeaderEdit) -> Self {
        Self { name: edit.name.clone(), value: edit.value.clone() }
    }
}

impl TryFrom<wire::Hsts> for Hsts {
    type Error = Error;

    fn try_from(hsts: wire::Hsts) -> Result<Self, Error> {
        Ok(Self {
            max_age: duration("max_age", hsts.max_age)?.unwrap_or(Self::DEFAULT_MAX_AGE),
            includes_subdomains: hsts.subdomains,
            is_preloaded: hsts.preload,
        })
    }
}

impl From<Hsts> for wire::Hsts {
    fn from(hsts: Hsts) -> Self {
        Self {
            max_age: duration_out(hsts.max_age),
            subdomains: hsts.includes_subdomains,
            preload: hsts.is_preloaded,
        }
    }
}

impl TryFrom<wire::Maintenance> for Maintenance {
    type Error = Error;

    fn try_from(maintenance: wire::Maintenance) -> Result<Self, Error> {
        Ok(Self { page: maintenance.page, allowed: subnets_in("allowed", maintenance.allowed)? })
    }
}

impl From<&Maintenance> for wire::Maintenance {
    fn from(maintenance: &Maintenance) -> Self {
        Self { page: maintenance.page.clone(), allowed: subnets_out(&maintenance.allowed) }
    }
}

impl From<wire::TaskTls> for TaskTls {
    fn from(tls: wire::TaskTls) -> Self {
        let roots = match tls.roots {
            None | Some(Roots::Insecure(false)) => TaskRoots::System,
            Some(Roots::Secret(name)) => TaskRoots::File(DataKind::Secret, name),
            Some(Roots::Config(name)) => TaskRoots::File(DataKind::Config, name),
            Some(Roots::Insecure(true)) => TaskRoots::Insecure,
        };
        Self { roots, name: tls.name }
    }
}

impl From<&TaskTls> for wire::TaskTls {
    fn from(tls: &TaskTls) -> Self {
        let roots = match &tls.roots {
            TaskRoots::System => None,
            TaskRoots::File(DataKind::Secret, name) => Some(Roots::Secret(name.clone())),
            TaskRoots::File(DataKind::Config, name) => Some(Roots::Config(name.clone())),
            TaskRoots::Insecure => Some(Roots::Insecure(true)),
        };
        Self { roots, name: tls.name.clone() }
    }
}
