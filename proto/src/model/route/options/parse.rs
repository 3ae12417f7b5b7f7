//! Sets the options of a route by name, in any order and any case.

use std::collections::BTreeSet;
use std::str::FromStr;
use std::time::Duration;

use ipnet::IpNet;

use super::BASIC;
use crate::field::Expected;
use crate::model::route::access::{BODY_SIZE, BURST};
use crate::model::route::answers::{MAX_AGE, STATUS};
use crate::model::route::check::{PLAIN_PORT, WEIGHT};
use crate::model::route::cors::CORS_MAX_AGE;
use crate::model::route::location::split_target;
use crate::model::route::{PORT, TIMEOUT, data_name, require};
use crate::model::{
    Cors, DataKind, ForwardAuth, Hsts, Maintenance, ProxyProtocol, Redirect, Route, TaskRoots, TaskTls,
    parse_address_or_subnet,
};
use crate::units;

const NAMES: [&str; 38] = [
    "tls",
    "sticky",
    "strip-prefix",
    "h2c",
    "log",
    "timeout",
    "idle-timeout",
    "trust",
    "trust-header",
    "basic-auth",
    "forward-auth",
    "auth-header",
    "auth-keep-method",
    "allow",
    "rate-limit",
    "burst",
    "max-body",
    "cors",
    "cors-methods",
    "cors-headers",
    "cors-expose",
    "cors-credentials",
    "cors-max-age",
    "redirect",
    "redirect-status",
    "request-header",
    "response-header",
    "hsts",
    "hsts-subdomains",
    "hsts-preload",
    "compress",
    "maintenance",
    "maintenance-allow",
    "task-tls",
    "task-tls-name",
    "http-port",
    "proxy-protocol",
    "weight",
];

const UNKNOWN: Expected = Expected(
    "only the options tls, sticky, strip-prefix, h2c, log, timeout, idle-timeout, trust, trust-header, basic-auth, \
     forward-auth, auth-header, auth-keep-method, allow, rate-limit, burst, max-body, cors, cors-methods, cors-headers, \
     cors-expose, cors-credentials, cors-max-age, redirect, redirect-status, request-header, response-header, \
     hsts, hsts-subdomains, hsts-preload, compress, maintenance, maintenance-allow, task-tls, task-tls-name, \
     http-port, proxy-protocol and weight. Repeat an option for several values, and put one that contains a comma \
     in double quotes",
);

/// These options can be repeated, and a comma in their values separates several items.
const LISTS: [&str; 9] = [
    "allow",
    "auth-header",
    "cors",
    "cors-expose",
    "cors-headers",
    "cors-methods",
    "maintenance-allow",
    "trust",
    "trust-header",
];

/// These can be repeated too, but a comma belongs to the header's value.
const HEADER_EDITS: [&str; 2] = ["request-header", "response-header"];

impl Route {
    pub const OPTION_NAMES: &[&str] = &NAMES;

    /// Finds an option by any spelling of its name, such as `basicAuth` or `basic_auth`.
    pub fn option_name(spelling: &str) -> Option<&'static str> {
        let letters = spelling.trim().to_ascii_lowercase().replace(['-', '_'], "");
        NAMES.into_iter().find(|name| name.bytes().filter(|byte| *byte != b'-').eq(letters.bytes()))
    }

    /// Builds a route from `host[/path][:port]` and options whose values have no quotes. A switch has the value `true`.
    pub fn with_options(
        target: &str,
        options: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Result<Self, Expected> {
        let (host, path, port) = split_target(target)?;
        let mut route = Self::new(host, path, port.map_or(Ok(0), |port| number(port, PORT))?)?;

        let mut seen = BTreeSet::new();
        let mut refinements = Vec::new();
        for (name, value) in options {
            let name = Self::option_name(name.as_ref()).ok_or(UNKNOWN)?;
            let is_list = LISTS.contains(&name);

            // A second login must not replace the first one unnoticed. Release 0.3 lets the last value count.
            let may_repeat = is_list || HEADER_EDITS.contains(&name) || BASIC.contains(&name);
            require(
                may_repeat || seen.insert(name),
                Expected("each option once, except for addresses and headers"),
            )?;

            for item in value.as_ref().split(|c: char| is_list && c == ',').map(str::trim) {
                match route.set(name, item) {
                    Err(UNKNOWN) => refinements.push((name, item.to_owned())),
                    result => result?,
                }
            }
        }

        // With `maintenance=${DOWN}`, a stack file keeps its addresses while the switch is off.
        if seen.contains("maintenance") && route.maintenance.is_none() {
            refinements.retain(|(name, _)| *name != "maintenance-allow");
        }
        for (name, value) in refinements {
            route.refine(name, &value)?;
        }

        route.check_options()?;
        Ok(route)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), Expected> {
        match name {
            "tls" => self.tls = value.parse()?,
            "h2c" => self.is_h2c = switch(value)?,
            "sticky" => self.is_sticky = switch(value)?,
            "strip-prefix" => self.strips_prefix = switch(value)?,
            "log" => self.is_logged = switch(value)?,
            "timeout" => self.timeout = units::parse_duration(value).ok_or(TIMEOUT)?,
            "idle-timeout" => self.idle_timeout = units::parse_duration(value).ok_or(TIMEOUT)?,
            "trust" => self.trusted.push(subnet(value, "an address or a subnet after trust=")?),
            "trust-header" => self.trusted_headers.push(value.into()),

            "basic-auth" => self.access.basic_auth = Some(users(value)?),
            "forward-auth" => {
                let url = value.parse()?;
                self.access.forward_auth =
                    Some(ForwardAuth { url, headers: Vec::new(), keeps_method: false });
            }
            "allow" => self.access.allowed.push(subnet(value, "an address or a subnet after allow=")?),
            "rate-limit" => self.access.rate_limit = Some(value.parse()?),
            "max-body" => self.access.max_body_bytes = Some(units::parse_bytes(value).or(Err(BODY_SIZE))?),
            "cors" => self.cors.get_or_insert_default().origins.push(Cors::parse_origin(value)?),

            "redirect" => {
                self.redirect = Some(Redirect { target: value.into(), status: Redirect::DEFAULT_STATUS });
                self.port = 0;
            }
            "request-header" => self.request_headers.push(value.parse()?),
            "response-header" => self.response_headers.push(value.parse()?),
            "hsts" => {
                let age = switch_or(value, Hsts::DEFAULT_MAX_AGE, max_age)?;
                self.hsts =
                    age.map(|max_age| Hsts { max_age, includes_subdomains: false, is_preloaded: false });
            }
            "compress" => self.compresses = switch(value)?,
            "maintenance" => self.maintenance = switch_or(value, Maintenance::default(), maintenance_page)?,

            "task-tls" => {
                let roots = switch_or(value, TaskRoots::System, str::parse)?;
                self.task_tls = roots.map(|roots| TaskTls { roots, name: None });
            }
            "http-port" => self.http_port = Some(number(value, PLAIN_PORT)?),
            "proxy-protocol" => self.proxy_protocol = switch_or(value, ProxyProtocol::V2, str::parse)?,
            "weight" => self.weight = Some(number(value, WEIGHT)?),
            _ => return Err(UNKNOWN),
        }
        Ok(())
    }

    /// Sets an option that depends on another one.
    fn refine(&mut self, name: &str, value: &str) -> Result<(), Expected> {
        match name {
            "auth-header" => {
                let auth = needed(&mut self.access.forward_auth, "forward-auth together with auth-header")?;
                auth.headers.push(value.into());
            }
            "auth-keep-method" => {
                let auth =
                    needed(&mut self.access.forward_auth, "forward-auth together with auth-keep-method")?;
                auth.keeps_method = switch(value)?;
            }
            "burst" => {
                let limit = needed(&mut self.access.rate_limit, "rate-limit together with burst")?;
                limit.burst = number(value, BURST)?;
            }
            "redirect-status" => {
                let redirect = needed(&mut self.redirect, "redirect together with redirect-status")?;
                redirect.status = number(value, STATUS)?;
            }
            "hsts-subdomains" => {
                let hsts = needed(&mut self.hsts, "hsts together with hsts-subdomains")?;
                hsts.includes_subdomains = switch(value)?;
            }
            "hsts-preload" => {
                let hsts = needed(&mut self.hsts, "hsts together with hsts-preload")?;
                hsts.is_preloaded = switch(value)?;
            }
            "maintenance-allow" => {
                let maintenance =
                    needed(&mut self.maintenance, "maintenance together with maintenance-allow")?;
                maintenance.allowed.push(subnet(value, "an address or a subnet after maintenance-allow=")?);
            }
            "task-tls-name" => {
                let tls = needed(&mut self.task_tls, "task-tls together with task-tls-name")?;
                tls.name = Some(value.into());
            }
            _ => refine_cors(
                needed(&mut self.cors, "cors=ORIGIN together with the other cors options")?,
                name,
                value,
            )?,
        }
        Ok(())
    }
}

fn refine_cors(cors: &mut Cors, name: &str, value: &str) -> Result<(), Expected> {
    match name {
        "cors-methods" => cors.methods.push(value.to_ascii_uppercase()),
        "cors-headers" => cors.headers.push(value.into()),
        "cors-expose" => cors.exposed_headers.push(value.into()),
        "cors-credentials" => cors.allows_credentials = switch(value)?,
        "cors-max-age" => cors.max_age = Some(max_age(value).or(Err(CORS_MAX_AGE))?),
        _ => return Err(UNKNOWN),
    }
    Ok(())
}

fn needed<'a, T>(option: &'a mut Option<T>, expected: &'static str) -> Result<&'a mut T, Expected> {
    option.as_mut().ok_or(Expected(expected))
}

fn switch(text: &str) -> Result<bool, Expected> {
    text.to_ascii_lowercase().parse().map_err(|_| Expected("true or false as the value of a switch"))
}

/// Reads an option that is a switch, unless it has another value.
fn switch_or<T>(
    text: &str,
    default: T,
    parse: fn(&str) -> Result<T, Expected>,
) -> Result<Option<T>, Expected> {
    match switch(text) {
        Ok(is_on) => Ok(is_on.then_some(default)),
        Err(_) => parse(text).map(Some),
    }
}

fn number<T: FromStr>(text: &str, expected: Expected) -> Result<T, Expected> {
    text.parse().map_err(|_| expected)
}

fn subnet(text: &str, expected: &'static str) -> Result<IpNet, Expected> {
    parse_address_or_subnet(text).ok_or(Expected(expected))
}

fn users(text: &str) -> Result<String, Expected> {
    data_name(DataKind::Secret, text)
        .ok_or(Expected("basic-auth=secret:NAME, with an htpasswd file in that secret"))
}

/// A bare number counts seconds, as in the header.
fn max_age(text: &str) -> Result<Duration, Expected> {
    text.parse().ok().map(Duration::from_secs).or_else(|| units::parse_duration(text)).ok_or(MAX_AGE)
}

fn maintenance_page(text: &str) -> Result<Maintenance, Expected> {
    let name = data_name(DataKind::Config, text)
        .ok_or(Expected("maintenance alone, or maintenance=config:NAME with a page in that config"))?;
    Ok(Maintenance { page: Some(name), allowed: Vec::new() })
}
