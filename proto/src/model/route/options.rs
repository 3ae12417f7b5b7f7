//! Lists the options of a route by name. `parse` sets them by name.

mod parse;

use std::fmt;
use std::time::Duration;

use ipnet::IpNet;

use super::answers::DAY_SECONDS;
use super::{Cors, Hsts, ProxyProtocol, Redirect, Route, RouteAccess, TaskRoots, TaskTls, Tls};
use crate::capabilities::Capability;
use crate::model::address_or_subnet;
use crate::units;

/// The options that release 0.3 has.
const BASIC: [&str; 8] = ["tls", "sticky", "strip-prefix", "h2c", "log", "timeout", "idle-timeout", "trust"];
/// The longest route that it reads.
const MAX_BASIC_BYTES: usize = 2048;

/// One option of a route. It is displayed as in the route's text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteOption {
    pub name: &'static str,
    /// A switch has none.
    pub value: Option<String>,
}

impl Route {
    /// The options that differ from their defaults.
    pub fn options(&self) -> Vec<RouteOption> {
        let mut list = List::default();
        list.add_basic(self);
        list.add_access(&self.access);
        self.cors.iter().for_each(|cors| list.add_cors(cors));
        list.add_answers(self);
        list.add_transport(self);
        list.0
    }

    /// The names of the options without which no proxy may serve the route. A new option is among them by default.
    pub fn required_options(&self) -> Vec<&'static str> {
        let names = self.options().into_iter().map(|option| option.name);
        let mut required = Vec::from_iter(names.filter(|name| !BASIC.contains(name) && *name != "compress"));
        required.dedup();
        required
    }

    /// The newest capability that it takes to read the route.
    pub fn needed_capability(&self) -> Capability {
        let keeps_method = self.access.forward_auth.as_ref().is_some_and(|auth| auth.keeps_method);
        if self.cors.is_some() || !self.trusted_headers.is_empty() || keeps_method {
            Capability::RouteCors
        } else if self.is_basic() {
            Capability::Routes
        } else {
            Capability::RouteOptions
        }
    }

    /// Returns whether release 0.3 can read the route.
    pub fn is_basic(&self) -> bool {
        matches!(self.tls, Tls::Acme | Tls::Internal | Tls::Secret(_) | Tls::None)
            && !self.host.is_catch_all()
            && self.options().iter().all(|option| BASIC.contains(&option.name))
            && self.to_string().len() <= MAX_BASIC_BYTES
    }
}

impl fmt::Display for RouteOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name;
        match &self.value {
            Some(value) if value.contains([',', '"', ' ']) => {
                write!(f, "\"{name}={}\"", value.replace('"', "\"\""))
            }
            Some(value) => write!(f, "{name}={value}"),
            None => f.write_str(name),
        }
    }
}

#[derive(Default)]
struct List(Vec<RouteOption>);

impl List {
    fn add_basic(&mut self, route: &Route) {
        self.values("tls", unless(&route.tls, &Tls::default_for(&route.host)));
        self.switch("sticky", route.is_sticky);
        self.switch("strip-prefix", route.strips_prefix);
        self.switch("h2c", route.is_h2c);
        self.switch("log", route.is_logged);
        self.values("timeout", unless(route.timeout, Route::DEFAULT_TIMEOUT).map(units::duration));
        self.values(
            "idle-timeout",
            unless(route.idle_timeout, Route::DEFAULT_IDLE_TIMEOUT).map(units::duration),
        );
        self.subnets("trust", &route.trusted);
        self.values("trust-header", &route.trusted_headers);
    }

    fn add_access(&mut self, access: &RouteAccess) {
        let RouteAccess { allowed, basic_auth, forward_auth, rate_limit, max_body_bytes } = access;

        self.values("basic-auth", basic_auth.as_ref().map(|name| format!("secret:{name}")));
        if let Some(auth) = forward_auth {
            self.values("forward-auth", [&auth.url]);
            self.values("auth-header", &auth.headers);
            self.switch("auth-keep-method", auth.keeps_method);
        }
        self.subnets("allow", allowed);

        if let Some(limit) = rate_limit {
            self.values("rate-limit", [limit]);
            self.values("burst", unless(limit.burst, limit.requests));
        }
        self.values("max-body", max_body_bytes.map(size));
    }

    fn add_cors(&mut self, cors: &Cors) {
        self.values("cors", &cors.origins);
        self.values("cors-methods", &cors.methods);
        self.values("cors-headers", &cors.headers);
        self.values("cors-expose", &cors.exposed_headers);
        self.switch("cors-credentials", cors.allows_credentials);
        self.values("cors-max-age", cors.max_age.map(units::duration));
    }

    fn add_answers(&mut self, route: &Route) {
        if let Some(redirect) = &route.redirect {
            self.values("redirect", [&redirect.target]);
            self.values("redirect-status", unless(redirect.status, Redirect::DEFAULT_STATUS));
        }

        self.values("request-header", &route.request_headers);
        self.values("response-header", &route.response_headers);
        if let Some(hsts) = &route.hsts {
            self.push("hsts", unless(hsts.max_age, Hsts::DEFAULT_MAX_AGE).map(long_duration));
            self.switch("hsts-subdomains", hsts.includes_subdomains);
            self.switch("hsts-preload", hsts.is_preloaded);
        }
        self.switch("compress", route.compresses);

        if let Some(maintenance) = &route.maintenance {
            self.push("maintenance", maintenance.page.as_ref().map(|name| format!("config:{name}")));
            self.subnets("maintenance-allow", &maintenance.allowed);
        }
    }

    fn add_transport(&mut self, route: &Route) {
        if let Some(TaskTls { roots, name }) = &route.task_tls {
            let roots = match roots {
                TaskRoots::System => None,
                TaskRoots::File(kind, name) => Some(format!("{}:{name}", kind.name())),
                TaskRoots::Insecure => Some("insecure".into()),
            };
            self.push("task-tls", roots);
            self.values("task-tls-name", name);
        }

        self.values("http-port", route.http_port);
        if let Some(version) = route.proxy_protocol {
            self.push("proxy-protocol", (version == ProxyProtocol::V1).then(|| "v1".into()));
        }
        self.values("weight", route.weight);
    }

    fn push(&mut self, name: &'static str, value: Option<String>) {
        self.0.push(RouteOption { name, value });
    }

    fn switch(&mut self, name: &'static str, is_on: bool) {
        if is_on {
            self.push(name, None);
        }
    }

    fn values(&mut self, name: &'static str, values: impl IntoIterator<Item = impl ToString>) {
        values.into_iter().for_each(|value| self.push(name, Some(value.to_string())));
    }

    fn subnets(&mut self, name: &'static str, subnets: &[IpNet]) {
        self.values(name, subnets.iter().map(address_or_subnet));
    }
}

fn unless<T: PartialEq>(value: T, default: T) -> Option<T> {
    (value != default).then_some(value)
}

fn size(bytes: u64) -> String {
    units::bytes(bytes).trim_end_matches("bytes").replace(' ', "")
}

fn long_duration(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 1.. if seconds.is_multiple_of(DAY_SECONDS) => format!("{}d", seconds / DAY_SECONDS),
        seconds => format!("{seconds}s"),
    }
}
