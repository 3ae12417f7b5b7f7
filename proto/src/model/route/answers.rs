//! The options of a route that answer requests, or change their headers.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use ipnet::IpNet;

use super::location::is_url_path;
use super::{AuthUrl, require};
use crate::field::Expected;

pub(super) const DAY_SECONDS: u64 = 24 * 3600;

pub(super) const STATUS: Expected = Expected("301, 302, 303, 307 or 308 after redirect-status=");
pub(super) const MAX_AGE: Expected =
    Expected("a time in whole seconds of at most 100 years, as in hsts=365d");

/// These headers frame a message, or belong to one connection (RFC 9110, 7.6.1).
const RESERVED_HEADERS: [&str; 9] = [
    "connection",
    "content-length",
    "expect",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirect {
    /// A URL or a path, which replaces the route's location. The rest of the path and the query are kept.
    pub target: String,
    pub status: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeaderEdit {
    pub name: String,
    /// `None` removes the header.
    pub value: Option<String>,
}

/// HTTP Strict Transport Security (RFC 6797).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hsts {
    pub max_age: Duration,
    pub includes_subdomains: bool,
    pub is_preloaded: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Maintenance {
    /// The name of a config that replaces the built-in page.
    pub page: Option<String>,
    /// The subnets of the clients that still reach the tasks.
    pub allowed: Vec<IpNet>,
}

impl Redirect {
    pub const DEFAULT_STATUS: u16 = 308;

    pub(super) fn check(&self) -> Result<(), Expected> {
        require(
            !self.target.contains(['$', '{']),
            Expected(
                "a redirect without placeholders such as $1: the rest of the path and the query are always kept. \
                 Write %24 for a dollar sign",
            ),
        )?;

        let is_path = is_url_path(&self.target) && !self.target.starts_with("//");
        let is_url = self.target.parse::<AuthUrl>().is_ok();
        require(
            (is_path || is_url) && !self.target.contains('?'),
            Expected("a URL or a path without a query, as in redirect=https://example.com or redirect=/new"),
        )?;
        require(matches!(self.status, 301..=303 | 307 | 308), STATUS)
    }
}

impl HeaderEdit {
    pub(super) fn check_all(edits: &[Self]) -> Result<(), Expected> {
        let is_value = |value: &str| {
            !value.is_empty()
                && value.trim() == value
                && value.bytes().all(|byte| matches!(byte, b' '..=b'~'))
        };
        let mut names = BTreeSet::new();

        for Self { name, value } in edits {
            check_header_name(name)?;
            require(
                value.as_deref().is_none_or(is_value),
                Expected("a header's value in printable ASCII, or -Name to remove the header"),
            )?;
            require(
                value.is_some() || !name.eq_ignore_ascii_case("host"),
                Expected("a value for the header Host, which cannot be removed"),
            )?;
            require(names.insert(name.to_ascii_lowercase()), Expected("each header once"))?;
        }
        Ok(())
    }
}

pub(super) fn check_header_name(name: &str) -> Result<(), Expected> {
    let is_name = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    require(is_name, Expected("the name of a header, such as X-Frame-Options"))?;

    require(
        !RESERVED_HEADERS.contains(&name.to_ascii_lowercase().replace('_', "-").as_str()),
        Expected("another header: the proxy itself sets Connection, Content-Length, Upgrade and the like"),
    )
}

impl FromStr for HeaderEdit {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        if let Some(name) = text.strip_prefix('-') {
            return Ok(Self { name: name.into(), value: None });
        }

        let (name, value) =
            text.split_once(':').ok_or(Expected("Name:value to set a header, or -Name to remove it"))?;
        Ok(Self { name: name.trim().into(), value: Some(value.trim().into()) })
    }
}

impl fmt::Display for HeaderEdit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "{}:{value}", self.name),
            None => write!(f, "-{}", self.name),
        }
    }
}

impl Hsts {
    pub const DEFAULT_MAX_AGE: Duration = Duration::from_secs(365 * DAY_SECONDS);

    pub fn header_value(&self) -> String {
        let subdomains = if self.includes_subdomains { "; includeSubDomains" } else { "" };
        let preload = if self.is_preloaded { "; preload" } else { "" };
        format!("max-age={}{subdomains}{preload}", self.max_age.as_secs())
    }

    pub(super) fn check(&self) -> Result<(), Expected> {
        require(self.max_age.subsec_nanos() == 0 && self.max_age <= Self::DEFAULT_MAX_AGE * 100, MAX_AGE)
    }
}
