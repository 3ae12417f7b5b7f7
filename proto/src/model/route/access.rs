//! The options of a route that decide who gets in.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;
use std::time::Duration;

use ipnet::IpNet;

use super::answers::check_header_name;
use super::location::{is_server_name, is_url_path};
use super::{HTTP_PORT, HTTPS_PORT, require};
use crate::field::Expected;
use crate::units;

const MAX_REQUESTS: u32 = 1_000_000;
const MAX_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// Sizes are parsed as floating-point numbers, which are exact up to here.
const MAX_BODY_BYTES: u64 = 1 << 50;

const URL: Expected =
    Expected("a URL without a user, as in forward-auth=http://authelia:9091/api/authz/forward-auth");
const RATE: Expected =
    Expected("1 to 1000000 requests per 1s to 24h, as in rate-limit=100/s or rate-limit=5/10m");
pub(super) const BURST: Expected = Expected("a number from 1 to 1000000 after burst=");
pub(super) const BODY_SIZE: Expected = Expected("a size from 1 byte to 1PiB, as in max-body=10MiB");

/// A request must pass all of these.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteAccess {
    /// The subnets of the clients. An empty list allows all.
    pub allowed: Vec<IpNet>,
    /// The name of a secret with an htpasswd file.
    pub basic_auth: Option<String>,
    pub forward_auth: Option<ForwardAuth>,
    pub rate_limit: Option<RateLimit>,
    pub max_body_bytes: Option<u64>,
}

/// A server that is asked about each request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardAuth {
    pub url: AuthUrl,
    /// The headers that tasks get from the server's answer, and never from the client. A final `*` matches any rest.
    pub headers: Vec<String>,
    /// The server is asked with the client's method, rather than with GET.
    pub keeps_method: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthUrl {
    pub has_tls: bool,
    /// An IPv6 address has brackets.
    pub host: String,
    pub port: u16,
    /// Begins with a slash, and includes the query.
    pub path: String,
}

/// The limit for each client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    pub requests: u32,
    pub period: Duration,
    /// The number of requests that may arrive at once.
    pub burst: u32,
}

impl RouteAccess {
    pub fn is_open(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn check(&self) -> Result<(), Expected> {
        self.forward_auth.iter().try_for_each(ForwardAuth::check)?;
        self.rate_limit.iter().try_for_each(RateLimit::check)?;
        require(self.max_body_bytes.is_none_or(|bytes| (1..=MAX_BODY_BYTES).contains(&bytes)), BODY_SIZE)
    }
}

impl ForwardAuth {
    fn check(&self) -> Result<(), Expected> {
        if self.url.has_tls && self.url.service().is_some() {
            return Err(Expected("http:// before the name of a service in forward-auth"));
        }

        for name in &self.headers {
            check_header_name(name.strip_suffix("-*").unwrap_or(name))?;
            if ["host", "content-*", "transfer-*"].contains(&name.to_ascii_lowercase().as_str()) {
                return Err(Expected("a header about the user, as in auth-header=Remote-User"));
            }
        }
        Ok(())
    }
}

impl AuthUrl {
    /// A host name without a dot names a service of the swarm.
    pub fn service(&self) -> Option<&str> {
        (!self.host.contains(['.', ':']) && !self.host.eq_ignore_ascii_case("localhost"))
            .then_some(self.host.as_str())
    }

    /// The host, and the port unless the scheme implies it.
    pub fn authority(&self) -> String {
        if self.port == default_port(self.has_tls) {
            self.host.clone()
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

const fn default_port(has_tls: bool) -> u16 {
    if has_tls { HTTPS_PORT } else { HTTP_PORT }
}

impl FromStr for AuthUrl {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        let (scheme, rest) = text.split_once("://").ok_or(URL)?;
        let has_tls = scheme.eq_ignore_ascii_case("https");
        require(has_tls || scheme.eq_ignore_ascii_case("http"), URL)?;

        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let path = format!("/{}", path.strip_prefix('/').unwrap_or(path));
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => (host, port.parse().map_err(|_| URL)?),
            _ => (authority, default_port(has_tls)),
        };

        let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let is_host = is_server_name(host) || bracketed.is_some_and(|it| it.parse::<Ipv6Addr>().is_ok());
        require(is_host && port > 0 && is_url_path(&path), URL)?;
        Ok(Self { has_tls, host: host.into(), port, path })
    }
}

impl fmt::Display for AuthUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.has_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.authority(), self.path)
    }
}

impl RateLimit {
    fn check(&self) -> Result<(), Expected> {
        let is_period =
            !self.period.is_zero() && self.period.subsec_nanos() == 0 && self.period <= MAX_PERIOD;
        require(is_period && (1..=MAX_REQUESTS).contains(&self.requests), RATE)?;
        require((1..=MAX_REQUESTS).contains(&self.burst), BURST)
    }
}

impl FromStr for RateLimit {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        let (requests, period) = text.split_once('/').ok_or(RATE)?;
        let requests = requests.trim().parse().map_err(|_| RATE)?;

        let period = period.trim().to_ascii_lowercase();
        let count = if period.starts_with(char::is_alphabetic) { "1" } else { "" };
        let period = units::parse_duration(&format!("{count}{period}")).ok_or(RATE)?;
        Ok(Self { requests, period, burst: requests })
    }
}

/// Prints the rate without the burst.
impl fmt::Display for RateLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let period = units::duration(self.period);
        let unit = period.strip_prefix('1').filter(|unit| unit.len() == 1);
        write!(f, "{}/{}", self.requests, unit.unwrap_or(&period))
    }
}
