//! HTTPS routes and their options. See `docs/reference/route-options.md`.
//!
//! Invariant: a route that passes `check_options` is read back unchanged from its text.

mod access;
mod answers;
mod check;
mod cors;
mod location;
mod options;
#[cfg(test)]
mod tests;
mod text;
mod transport;

use std::time::Duration;

use ipnet::IpNet;

pub use self::access::{AuthUrl, ForwardAuth, RateLimit, RouteAccess};
pub use self::answers::{HeaderEdit, Hsts, Maintenance, Redirect};
pub use self::cors::Cors;
pub use self::options::RouteOption;
pub use self::transport::{ProxyProtocol, TaskRoots, TaskTls, Tls};
use super::{DataKind, HostName};
use crate::field::Expected;

pub const HTTP_PORT: u16 = 80;
pub const HTTPS_PORT: u16 = 443;

const PORT: Expected = Expected("the port of the tasks, from 1 to 65535, as in shop.example.com:8000");
const TIMEOUT: Expected = Expected("a timeout in whole seconds, from 1s to 24h");

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub host: HostName,
    /// Empty, or whole segments without a final slash.
    pub path: String,
    /// The port of the tasks. A redirect has 0.
    pub port: u16,
    pub tls: Tls,
    /// The tasks get all requests over HTTP/2, not only those of gRPC.
    pub is_h2c: bool,
    pub is_sticky: bool,
    pub strips_prefix: bool,
    pub is_logged: bool,
    /// The time from the last byte of a request until its response must begin.
    pub timeout: Duration,
    /// The longest pause within a response.
    pub idle_timeout: Duration,
    /// The load balancers whose `X-Forwarded-For` and `X-Forwarded-Proto` count.
    pub trusted: Vec<IpNet>,
    /// Their other forwarding headers that reach the tasks. A final `*` matches any rest.
    pub trusted_headers: Vec<String>,
    pub access: RouteAccess,
    pub cors: Option<Cors>,
    pub redirect: Option<Redirect>,
    pub request_headers: Vec<HeaderEdit>,
    pub response_headers: Vec<HeaderEdit>,
    pub hsts: Option<Hsts>,
    pub compresses: bool,
    pub maintenance: Option<Maintenance>,
    pub task_tls: Option<TaskTls>,
    /// The header that begins each connection to a task.
    pub proxy_protocol: Option<ProxyProtocol>,
    /// With TLS passthrough, the port of the tasks for plain HTTP. Without it, such requests are redirected.
    pub http_port: Option<u16>,
    /// The service's share of a location that several services have.
    pub weight: Option<u16>,
}

/// The purpose for which the proxy reads a secret or config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteFileRole {
    Users,
    MaintenancePage,
    TaskRoots,
}

impl Route {
    pub const MAX_WEIGHT: u16 = 1000;
    pub const DEFAULT_TIMEOUT: Duration = Duration::from_mins(1);
    pub const DEFAULT_IDLE_TIMEOUT: Duration = Duration::from_mins(10);
    pub const MAX_TIMEOUT: Duration = Duration::from_hours(24);

    /// A route with the default options.
    pub(crate) fn new(host: &str, path: &str, port: u32) -> Result<Self, Expected> {
        let host = location::parse_host(host)?;
        Ok(Self {
            path: location::parse_path(path)?,
            port: port.try_into().map_err(|_| PORT)?,
            tls: Tls::default_for(&host),
            host,
            is_h2c: false,
            is_sticky: false,
            strips_prefix: false,
            is_logged: false,
            timeout: Self::DEFAULT_TIMEOUT,
            idle_timeout: Self::DEFAULT_IDLE_TIMEOUT,
            trusted: Vec::new(),
            trusted_headers: Vec::new(),
            access: RouteAccess::default(),
            cors: None,
            redirect: None,
            request_headers: Vec::new(),
            response_headers: Vec::new(),
            hsts: None,
            compresses: false,
            maintenance: None,
            task_tls: None,
            proxy_protocol: None,
            http_port: None,
            weight: None,
        })
    }

    /// The host name and the path. Only routes with weights can share them.
    pub fn location(&self) -> String {
        format!("{}{}", self.host, self.path)
    }

    /// The weight against other services with the same location. A route without one counts as 100.
    pub fn effective_weight(&self) -> u16 {
        self.weight.unwrap_or(100)
    }

    pub fn url(&self) -> String {
        format!("{}://{}", if self.tls == Tls::None { "http" } else { "https" }, self.location())
    }

    /// The secret with the certificate.
    pub fn secret(&self) -> Option<&str> {
        if let Tls::Secret(name) = &self.tls { Some(name) } else { None }
    }

    /// Returns whether the route turns some requests away.
    pub fn is_protected(&self) -> bool {
        !self.access.is_open() || self.maintenance.is_some()
    }

    /// The route without the values that may be credentials: request headers, and the query of `forward-auth`.
    pub fn redacted(&self) -> Self {
        let mut route = self.clone();
        for value in route.request_headers.iter_mut().filter_map(|edit| edit.value.as_mut()) {
            *value = "[hidden]".into();
        }

        if let Some(auth) = &mut route.access.forward_auth
            && let Some(start) = auth.url.path.find('?')
        {
            auth.url.path.replace_range(start.., "?hidden");
        }
        route
    }

    /// Returns whether the route's path is a prefix of `path`, in whole segments.
    pub fn matches_path(&self, path: &str) -> bool {
        path.strip_prefix(&self.path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// The one of `routes` that gets the requests for this route's location.
    pub fn served_by<'a>(&self, routes: &'a [Self]) -> Option<&'a Self> {
        HostName::candidates(self.host.as_str()).find_map(|host| {
            let matching = routes.iter().filter(|route| route.host == host && route.matches_path(&self.path));
            matching.max_by_key(|route| route.path.len())
        })
    }

    /// The name of the swarm's service that `forward-auth` asks.
    pub fn auth_service(&self) -> Option<&str> {
        self.access.forward_auth.as_ref()?.url.service()
    }

    /// The secrets and configs that the proxy reads, by name. Certificates reach it in another way.
    pub fn files(&self) -> impl Iterator<Item = (RouteFileRole, DataKind, &str)> {
        let users = self.access.basic_auth.as_deref();
        let page = self.maintenance.as_ref().and_then(|maintenance| maintenance.page.as_deref());
        let roots = self.task_tls.as_ref().and_then(|tls| tls.roots.file());

        let files = [
            users.map(|name| (RouteFileRole::Users, DataKind::Secret, name)),
            page.map(|name| (RouteFileRole::MaintenancePage, DataKind::Config, name)),
            roots.map(|(kind, name)| (RouteFileRole::TaskRoots, kind, name)),
        ];
        files.into_iter().flatten()
    }

    /// All secrets and configs that the route names, including its certificate.
    pub fn data_names(&self) -> impl Iterator<Item = (DataKind, &str)> {
        let certificate = self.secret().map(|name| (DataKind::Secret, name));
        self.files().map(|(_, kind, name)| (kind, name)).chain(certificate)
    }

    /// Lets `rename` change each of the [`data_names`](Self::data_names).
    pub fn rename_data(&mut self, mut rename: impl FnMut(DataKind, &mut String)) {
        if let Tls::Secret(name) = &mut self.tls {
            rename(DataKind::Secret, name);
        }
        if let Some(name) = &mut self.access.basic_auth {
            rename(DataKind::Secret, name);
        }
        if let Some(Maintenance { page: Some(name), .. }) = &mut self.maintenance {
            rename(DataKind::Config, name);
        }
        if let Some(TaskTls { roots: TaskRoots::File(kind, name), .. }) = &mut self.task_tls {
            rename(*kind, name);
        }
    }
}

/// Reads `secret:NAME` or `config:NAME`, whichever `kind` is.
fn data_name(kind: DataKind, text: &str) -> Option<String> {
    let (prefix, name) = text.split_once(':')?;
    (prefix.eq_ignore_ascii_case(kind.name()) && is_data_name(name)).then(|| name.into())
}

fn is_data_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',')
}

fn require(holds: bool, otherwise: Expected) -> Result<(), Expected> {
    if holds { Ok(()) } else { Err(otherwise) }
}
