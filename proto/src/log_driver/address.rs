//! The address of a remote driver's destination.

use std::fmt;
use std::net::Ipv6Addr;
use std::path::PathBuf;

/// The room for a path in the address of a unix socket.
const MAX_PATH_BYTES: usize = 107;
const MAX_HOST_BYTES: usize = 253;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    Udp(Endpoint),
    Tcp(Endpoint),
    Tls(Endpoint),
    Unix(PathBuf),
    Unixgram(PathBuf),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// A name or an IP address, without brackets.
    pub host: String,
    pub port: u16,
}

impl Address {
    /// Reads `scheme://host[:port]` or `scheme:///path`, for one of these schemes.
    pub(super) fn parse(text: &str, schemes: &[&str], default_port: Option<u16>) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let endpoint = || Endpoint::parse(rest.strip_suffix('/').unwrap_or(rest), default_port);
        let is_path = rest.starts_with('/') && !rest.ends_with('/') && !rest.contains(char::is_control);
        let path = || (is_path && rest.len() <= MAX_PATH_BYTES).then(|| PathBuf::from(rest));
        match *schemes.iter().find(|known| known.eq_ignore_ascii_case(scheme))? {
            "udp" => endpoint().map(Self::Udp),
            "tcp" => endpoint().map(Self::Tcp),
            "tcp+tls" | "tls" => endpoint().map(Self::Tls),
            "unix" => path().map(Self::Unix),
            "unixgram" => path().map(Self::Unixgram),
            _ => None,
        }
    }
}

impl Endpoint {
    /// Without a host, the endpoint is on this machine.
    fn parse(text: &str, default_port: Option<u16>) -> Option<Self> {
        let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok().filter(|port| *port > 0)?),
            None if text.is_empty() => return None,
            None => (text, default_port?),
        };
        let is_name = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        let host = match host.strip_prefix('[') {
            Some(inner) => inner.strip_suffix(']')?.parse::<Ipv6Addr>().ok()?.to_string(),
            None if host.is_empty() => "127.0.0.1".to_owned(),
            None if is_name && host.len() <= MAX_HOST_BYTES => host.to_owned(),
            None => return None,
        };
        Some(Self { host, port })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Udp(endpoint) => write!(f, "udp://{endpoint}"),
            Self::Tcp(endpoint) => write!(f, "tcp://{endpoint}"),
            Self::Tls(endpoint) => write!(f, "tcp+tls://{endpoint}"),
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
            Self::Unixgram(path) => write!(f, "unixgram://{}", path.display()),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}
