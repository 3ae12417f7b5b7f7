//! The options of a route about its connections: from clients, and to tasks.

use std::fmt;
use std::str::FromStr;

use super::data_name;
use crate::field::Expected;
use crate::model::{DataKind, HostName};

/// No public CA issues certificates below these.
const INTERNAL_DOMAINS: [&str; 9] =
    ["arpa", "corp", "example", "home", "internal", "lan", "local", "localhost", "test"];

/// The source of a route's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tls {
    /// ACME with the challenge HTTP-01.
    Acme,
    /// ACME with the challenge DNS-01.
    AcmeDns,
    Internal,
    /// The name of a secret with the chain and its key.
    Secret(String),
    /// The swarm's default certificate.
    Default,
    /// The tasks terminate TLS themselves.
    Passthrough,
    /// The route uses plain HTTP.
    None,
}

/// HTTPS between the proxy and the tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskTls {
    pub roots: TaskRoots,
    /// The name in the tasks' certificate. The default is the request's host name.
    pub name: Option<String>,
}

/// The CAs that may have signed the tasks' certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskRoots {
    System,
    /// The name of a secret or config with certificates in PEM.
    File(DataKind, String),
    /// Any certificate is accepted.
    Insecure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyProtocol {
    V1,
    V2,
}

impl Tls {
    pub(super) fn default_for(host: &HostName) -> Self {
        let is_public =
            host.as_str().rsplit_once('.').is_some_and(|(_, top)| !INTERNAL_DOMAINS.contains(&top));

        match is_public {
            true if host.is_wildcard() => Self::AcmeDns,
            true => Self::Acme,
            false if host.is_catch_all() => Self::Default,
            false => Self::Internal,
        }
    }

    /// Returns whether the managers keep a certificate for the route's host name.
    pub const fn has_own_certificate(&self) -> bool {
        matches!(self, Self::Acme | Self::AcmeDns | Self::Internal | Self::Secret(_))
    }
}

impl FromStr for Tls {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        match text.to_ascii_lowercase().as_str() {
            "acme" => Ok(Self::Acme),
            "acme-dns" => Ok(Self::AcmeDns),
            "internal" => Ok(Self::Internal),
            "default" => Ok(Self::Default),
            "passthrough" => Ok(Self::Passthrough),
            "none" => Ok(Self::None),
            _ => data_name(DataKind::Secret, text).map(Self::Secret).ok_or(Expected(
                "tls=acme, tls=acme-dns, tls=internal, tls=secret:NAME, tls=default, tls=passthrough or tls=none",
            )),
        }
    }
}

impl fmt::Display for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acme => f.write_str("acme"),
            Self::AcmeDns => f.write_str("acme-dns"),
            Self::Internal => f.write_str("internal"),
            Self::Secret(name) => write!(f, "secret:{name}"),
            Self::Default => f.write_str("default"),
            Self::Passthrough => f.write_str("passthrough"),
            Self::None => f.write_str("none"),
        }
    }
}

impl TaskRoots {
    pub fn file(&self) -> Option<(DataKind, &str)> {
        if let Self::File(kind, name) = self { Some((*kind, name)) } else { None }
    }
}

impl FromStr for TaskRoots {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        if text.eq_ignore_ascii_case("insecure") {
            return Ok(Self::Insecure);
        }

        let file = |kind| Some(Self::File(kind, data_name(kind, text)?));
        file(DataKind::Config).or_else(|| file(DataKind::Secret)).ok_or(Expected(
            "task-tls alone for a public CA, task-tls=config:NAME or task-tls=secret:NAME for your own CA, or task-tls=insecure",
        ))
    }
}

impl FromStr for ProxyProtocol {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        match text.strip_prefix(['v', 'V']).unwrap_or(text) {
            "1" => Ok(Self::V1),
            "2" => Ok(Self::V2),
            _ => Err(Expected("proxy-protocol=v1 or proxy-protocol=v2")),
        }
    }
}
