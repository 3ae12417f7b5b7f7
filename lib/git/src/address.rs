//! Parses the address of a repository.
//!
//! Invariant: an address names another server, holds no password, and cannot be taken for an option of git or ssh. No
//! error repeats it, since it may have a token in it.

use std::fmt;
use std::str::FromStr;

const MAX_BYTES: usize = 2048;
const FORMS: &str = "expected https://HOST/PATH, ssh://USER@HOST/PATH, USER@HOST:PATH or git://HOST/PATH";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    Https,
    Http,
    Ssh,
    Git,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// As git gets it.
    text: String,
    pub scheme: Scheme,
    /// An IPv6 address has brackets.
    pub host: String,
    pub port: Option<u16>,
    /// Without slashes around it.
    pub path: String,
}

impl Scheme {
    const ALL: [Self; 4] = [Self::Https, Self::Http, Self::Ssh, Self::Git];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Https => "https",
            Self::Http => "http",
            Self::Ssh => "ssh",
            Self::Git => "git",
        }
    }

    pub const fn is_web(self) -> bool {
        matches!(self, Self::Https | Self::Http)
    }
}

impl Address {
    /// The scheme, the host and the port.
    pub fn origin(&self) -> String {
        let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
        format!("{}://{}{port}", self.scheme.name(), self.host)
    }
}

impl FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        if text.len() > MAX_BYTES {
            return Err("it has more than 2,048 bytes");
        }
        if text.contains(|c: char| c.is_whitespace() || c.is_control() || "?#\\".contains(c)) {
            return Err("it cannot contain a space, a backslash, ? or #: name a branch with --branch");
        }

        let (scheme, authority, path, text) = match text.split_once("://") {
            Some((name, rest)) => {
                let scheme = Scheme::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name));
                let scheme = scheme.ok_or(FORMS)?;
                let (authority, path) = rest.split_once('/').ok_or(FORMS)?;
                (scheme, authority, path, format!("{}://{rest}", scheme.name()))
            }
            None => {
                let (authority, path) =
                    text.split_once(':').filter(|(it, _)| it.contains('@')).ok_or(FORMS)?;
                (Scheme::Ssh, authority, path, text.into())
            }
        };

        let (user, server) =
            authority.rsplit_once('@').map_or((None, authority), |(user, it)| (Some(user), it));
        if user.is_some_and(|user| scheme != Scheme::Ssh || !is_name(user)) {
            return Err("it cannot contain a login: put that into a secret, and name it with --secret");
        }

        let (host, port) = host_and_port(server).ok_or(FORMS)?;
        let path = path.trim_matches('/');
        if path.is_empty() || path.starts_with(['-', ':']) {
            return Err(FORMS);
        }
        Ok(Self { scheme, host: host.into(), port, path: path.into(), text })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

fn host_and_port(server: &str) -> Option<(&str, Option<u16>)> {
    let (host, port) = match server.rsplit_once(':').filter(|_| !server.ends_with(']')) {
        Some((host, port)) => (host, Some(port.parse().ok()?)),
        None => (server, None),
    };

    let bracketed = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let is_ipv6 = bracketed.is_some_and(|address| address.parse::<std::net::Ipv6Addr>().is_ok());
    (is_ipv6 || is_name(host)).then_some((host, port))
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_that_forges_show_are_read() {
        for (text, origin, path) in [
            (" HTTPS://git.example.com/acme/shop.git/\n", "https://git.example.com", "acme/shop.git"),
            ("http://[2001:db8::1]:3000/shop", "http://[2001:db8::1]:3000", "shop"),
            ("git@example.com:acme/shop.git", "ssh://example.com", "acme/shop.git"),
            ("ssh://git@example.com:2222/acme/shop.git", "ssh://example.com:2222", "acme/shop.git"),
            ("git://example.com/shop", "git://example.com", "shop"),
        ] {
            let address: Address = text.parse().unwrap();
            assert_eq!((&*address.origin(), &*address.path), (origin, path));
        }
    }

    #[test]
    fn local_paths_helpers_options_and_passwords_are_refused() {
        for text in [
            "/srv/shop.git",
            "file:///srv/shop.git",
            "ext::sh",
            "ext::a@b",
            "a@b::c",
            "ssh://-oProxyCommand=id/shop",
            "-u@example.com:shop",
            "git@example.com:-shop",
            "https://token@example.com/shop",
            "ssh://git:password@example.com/shop",
            "https://example.com/shop#main",
            "https://example.com",
        ] {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }
}
