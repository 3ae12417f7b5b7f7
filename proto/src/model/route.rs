//! HTTPS routes, and their one text form for flags, labels and stack files. See `docs/guides/routes.md`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use ipnet::IpNet;

use super::{HostName, address_or_subnet, parse_address_or_subnet};
use crate::field::Expected;
use crate::units;

pub const HTTP_PORT: u16 = 80;
pub const HTTPS_PORT: u16 = 443;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const DEFAULT_IDLE_TIMEOUT: Duration = Duration::from_secs(10 * 60);
const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
const MAX_ROUTE_BYTES: usize = 2048;

const PORT: Expected = Expected("the port of the tasks, from 1 to 65535, as in shop.example.com:8000");
const TIMEOUT: Expected = Expected("a timeout in whole seconds, from 1s to 24h");
const TLS: Expected = Expected("tls=acme, tls=internal, tls=secret:NAME or tls=none");

/// No public CA issues certificates below these.
const INTERNAL_DOMAINS: [&str; 9] =
    ["arpa", "corp", "example", "home", "internal", "lan", "local", "localhost", "test"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub host: HostName,
    /// Empty, or whole segments without a final slash.
    pub path: String,
    /// The port of the tasks.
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
    /// The load balancers whose forwarding headers are kept.
    pub trusted: Vec<IpNet>,
}

/// The source of a route's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tls {
    Acme,
    Internal,
    /// The name of a secret with the chain and its key.
    Secret(String),
    /// The route uses plain HTTP.
    None,
}

impl HostName {
    /// The wildcard that also matches `host`. As in certificates, it stands for exactly one label.
    pub fn wildcard_for(host: &str) -> Option<Self> {
        host.split_once('.').map(|(_, domain)| format!("*.{domain}").into())
    }

    /// Returns whether some request matches both names.
    pub fn overlaps(&self, other: &Self) -> bool {
        let covers =
            |wildcard: &Self, host: &Self| Self::wildcard_for(host.as_str()).as_ref() == Some(wildcard);
        self == other || covers(self, other) || covers(other, self)
    }

    fn default_tls(&self) -> Tls {
        let is_public =
            self.as_str().rsplit_once('.').is_some_and(|(_, top)| !INTERNAL_DOMAINS.contains(&top));
        if is_public { Tls::Acme } else { Tls::Internal }
    }
}

impl Route {
    /// A route with the default options.
    pub(crate) fn new(host: &str, path: &str, port: u32) -> Result<Self, Expected> {
        let host = parse_host(host)?;
        Ok(Self {
            path: parse_path(path)?,
            port: u16::try_from(port).ok().filter(|port| *port > 0).ok_or(PORT)?,
            tls: host.default_tls(),
            host,
            is_h2c: false,
            is_sticky: false,
            strips_prefix: false,
            is_logged: false,
            timeout: DEFAULT_TIMEOUT,
            idle_timeout: DEFAULT_IDLE_TIMEOUT,
            trusted: Vec::new(),
        })
    }

    pub(crate) fn check_options(&self) -> Result<(), Expected> {
        if !(is_timeout(self.timeout) && is_timeout(self.idle_timeout)) {
            return Err(TIMEOUT);
        }
        if !self.secret().is_none_or(is_secret_name) {
            return Err(TLS);
        }

        if self.tls == Tls::Acme && self.host.as_str().starts_with('*') {
            return Err(Expected(
                "tls=secret:NAME, tls=internal or tls=none for a wildcard, which ACME cannot validate over HTTP",
            ));
        }
        if self.strips_prefix && self.path.is_empty() {
            return Err(Expected("a path together with strip-prefix, as in example.com/api:8000"));
        }
        if self.to_string().len() > MAX_ROUTE_BYTES {
            return Err(Expected("at most 2048 bytes"));
        }
        Ok(())
    }

    /// The host name and the path, which no other route may have.
    pub fn location(&self) -> String {
        format!("{}{}", self.host, self.path)
    }

    /// Reads only the location of a route, so the port may be missing.
    pub fn parse_location(text: &str) -> Result<String, Expected> {
        let (host, path, _) = split_target(text.split(',').next().unwrap_or_default())?;
        Ok(format!("{}{}", parse_host(host)?, parse_path(path)?))
    }

    pub fn url(&self) -> String {
        format!("{}://{}", if self.tls == Tls::None { "http" } else { "https" }, self.location())
    }

    pub fn secret(&self) -> Option<&str> {
        if let Tls::Secret(name) = &self.tls { Some(name) } else { None }
    }

    fn set_option(&mut self, option: &str) -> Result<(), Expected> {
        let (name, value) = option.split_once('=').unwrap_or((option, "true"));
        let value = value.trim();
        let switch = || {
            value.to_ascii_lowercase().parse().map_err(|_| Expected("true or false as the value of a switch"))
        };
        match name.trim().to_ascii_lowercase().replace('_', "-").as_str() {
            "tls" => self.tls = value.parse()?,
            "h2c" => self.is_h2c = switch()?,
            "sticky" => self.is_sticky = switch()?,
            "strip-prefix" => self.strips_prefix = switch()?,
            "log" => self.is_logged = switch()?,
            "timeout" => self.timeout = units::parse_duration(value).ok_or(TIMEOUT)?,
            "idle-timeout" => self.idle_timeout = units::parse_duration(value).ok_or(TIMEOUT)?,
            "trust" => self
                .trusted
                .push(parse_address_or_subnet(value).ok_or(Expected("an address or a subnet after trust="))?),
            _ => {
                return Err(Expected(
                    "only the options tls, sticky, strip-prefix, h2c, log, timeout, idle-timeout and trust",
                ));
            }
        }
        Ok(())
    }
}

impl FromStr for Route {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        let mut parts = text.split(',');
        let (host, path, port) = split_target(parts.next().unwrap_or_default())?;
        let port = port.and_then(|port| port.parse().ok()).unwrap_or(0);

        let mut route = Self::new(host, path, port)?;
        parts.try_for_each(|option| route.set_option(option))?;
        route.check_options()?;
        Ok(route)
    }
}

/// The port may stand after the path, or before it as in a URL.
fn split_target(text: &str) -> Result<(&str, &str, Option<&str>), Expected> {
    let text = match text.trim().split_once("://") {
        None => text.trim(),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => rest,
        Some(_) => return Err(Expected("a host name without a scheme: plain HTTP is the option tls=none")),
    };
    let (authority, path) = text.split_at(text.find('/').unwrap_or(text.len()));
    Ok(match (authority.split_once(':'), path.split_once(':')) {
        (Some((host, port)), _) => (host, path, Some(port)),
        (None, Some((path, port))) => (authority, path, Some(port)),
        (None, None) => (authority, path, None),
    })
}

fn parse_host(text: &str) -> Result<HostName, Expected> {
    if !text.is_ascii() {
        return Err(Expected("an international host name in its ASCII form, which begins with xn--"));
    }
    let host = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let domain = host.strip_prefix("*.").filter(|domain| domain.contains('.')).unwrap_or(&host);
    let is_address =
        host.rsplit('.').next().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
    let is_valid = host.len() <= 253 && domain.split('.').all(is_label) && !is_address;
    is_valid.then(|| host.into()).ok_or(Expected("a host name such as shop.example.com or *.example.com"))
}

fn parse_path(text: &str) -> Result<String, Expected> {
    let path = text.strip_suffix("/*").unwrap_or(text).trim_end_matches('/');
    let is_segment = |segment: &str| {
        !["", ".", ".."].contains(&segment)
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~@+".contains(&byte))
    };
    let mut segments = path.split('/');
    let is_valid = segments.next() == Some("") && segments.all(is_segment);
    is_valid
        .then(|| path.into())
        .ok_or(Expected("a path prefix such as /api, of letters, digits and - . _ ~ @ +"))
}

fn is_timeout(time: Duration) -> bool {
    !time.is_zero() && time.subsec_nanos() == 0 && time <= MAX_TIMEOUT
}

fn is_secret_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',')
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.location(), self.port)?;
        let options = [
            (self.tls != self.host.default_tls()).then(|| format!("tls={}", self.tls)),
            self.is_sticky.then(|| "sticky".into()),
            self.strips_prefix.then(|| "strip-prefix".into()),
            self.is_h2c.then(|| "h2c".into()),
            self.is_logged.then(|| "log".into()),
            (self.timeout != DEFAULT_TIMEOUT).then(|| format!("timeout={}", units::duration(self.timeout))),
            (self.idle_timeout != DEFAULT_IDLE_TIMEOUT)
                .then(|| format!("idle-timeout={}", units::duration(self.idle_timeout))),
        ];
        let trusted = self.trusted.iter().map(|net| format!("trust={}", address_or_subnet(net)));
        options.into_iter().flatten().chain(trusted).try_for_each(|option| write!(f, ",{option}"))
    }
}

impl FromStr for Tls {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        let (kind, name) = text.split_once(':').unwrap_or((text, ""));
        match (kind.to_ascii_lowercase().as_str(), name.is_empty()) {
            ("acme", true) => Ok(Self::Acme),
            ("internal", true) => Ok(Self::Internal),
            ("none", true) => Ok(Self::None),
            ("secret", false) if is_secret_name(name) => Ok(Self::Secret(name.into())),
            _ => Err(TLS),
        }
    }
}

impl fmt::Display for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acme => f.write_str("acme"),
            Self::Internal => f.write_str("internal"),
            Self::Secret(name) => write!(f, "secret:{name}"),
            Self::None => f.write_str("none"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_route_are_equal() {
        for text in [
            "Shop.Example.COM./api/:80,STICKY",
            "https://shop.example.com:80/api/*, sticky=True ,tls=ACME,timeout=1m",
        ] {
            assert_eq!(text.parse::<Route>().unwrap().to_string(), "shop.example.com/api:80,sticky");
        }
    }

    #[test]
    fn internal_names_are_not_sent_to_a_public_ca() {
        for text in ["wiki:80", "wiki.internal:80", "*.home.arpa:80"] {
            assert_eq!(text.parse::<Route>().unwrap().tls, Tls::Internal);
        }
    }

    #[test]
    fn an_error_names_the_wrong_part() {
        for (text, part) in [
            ("shop.example.com", "port"),
            ("10.0.0.1:80", "host name"),
            ("bücher.example:80", "xn--"),
            ("*.example.com:80", "wildcard"),
            ("http://shop:80", "tls=none"),
            ("shop/a/../b:80", "path"),
            ("shop:80,stiky", "options"),
            ("shop:80,timeout=0s", "timeout"),
        ] {
            assert!(text.parse::<Route>().unwrap_err().0.contains(part), "{text}");
        }
    }
}
