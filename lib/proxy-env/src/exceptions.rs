//! Reads `NO_PROXY`, and decides which servers are reached without a proxy.
//!
//! Names are never resolved: an address or subnet matches only a URL that contains an address.

use std::net::IpAddr;

use ipnet::IpNet;
use reqwest::Url;

/// Requests to this machine never use a proxy.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.0/8", "::1"];

#[derive(Debug, Clone)]
pub(crate) struct Exceptions(Vec<Exception>);

#[derive(Debug, Clone)]
struct Exception {
    hosts: Hosts,
    /// `None` matches every port.
    port: Option<u16>,
}

#[derive(Debug, Clone)]
enum Hosts {
    All,
    Subnet(IpNet),
    /// A name and all names below it.
    Domain(String),
    /// Only the names below this one.
    Subdomains(String),
}

impl Exceptions {
    /// Skips malformed entries, since other programs read the same variable by other rules.
    pub(crate) fn parse(list: &str) -> Self {
        Self(list.split(',').map(str::trim).chain(LOOPBACK).filter_map(Exception::parse).collect())
    }

    pub(crate) fn contains(&self, url: &Url) -> bool {
        let host = url.host_str().unwrap_or_default();
        let port = url.port_or_known_default();

        self.0.iter().any(|entry| entry.hosts.contains(host) && (entry.port.is_none() || entry.port == port))
    }
}

impl Exception {
    fn parse(entry: &str) -> Option<Self> {
        // The colons of an IPv6 address do not introduce a port.
        let (hosts, port) = match entry.rsplit_once(':') {
            Some((hosts, port)) if subnet(entry).is_none() => (hosts, Some(port.parse().ok()?)),
            _ => (entry, None),
        };
        Some(Self { hosts: Hosts::parse(hosts)?, port })
    }
}

impl Hosts {
    fn parse(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(Self::All);
        }
        if let Some(subnet) = subnet(text) {
            return Some(Self::Subnet(subnet));
        }
        match text.strip_prefix("*.").or_else(|| text.strip_prefix('.')) {
            Some(parent) => normalized(parent).map(Self::Subdomains),
            None => normalized(text).map(Self::Domain),
        }
    }

    fn contains(&self, host: &str) -> bool {
        let is_below = |parent: &str| host.strip_suffix(parent).is_some_and(|labels| labels.ends_with('.'));
        match self {
            Self::All => true,
            Self::Subnet(subnet) => address(host).is_some_and(|address| subnet.contains(&address)),
            Self::Domain(name) => host == name || is_below(name),
            Self::Subdomains(parent) => is_below(parent),
        }
    }
}

fn address(text: &str) -> Option<IpAddr> {
    text.trim_matches(['[', ']']).parse().ok().map(|address: IpAddr| address.to_canonical())
}

fn subnet(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| address(text).map(IpNet::from))
}

/// Spells a name as a URL does: in lower case, and in Punycode.
fn normalized(name: &str) -> Option<String> {
    let mut url = Url::parse("http://host").expect("this is a URL");
    url.set_host(Some(name)).ok()?;
    url.domain().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_match_as_they_do_for_docker() {
        for (list, direct, proxied) in [
            ("", "localhost 127.0.0.2:5000 [::1]", "corp.test"),
            ("*", "corp.test 10.0.0.1", ""),
            ("corp.test", "corp.test a.b.corp.test:5000", "mycorp.test corp.test.other"),
            ("*.corp.test", "a.corp.test", "corp.test mycorp.test"),
            (".corp.test", "a.corp.test", "corp.test"),
            ("registry.corp:5000", "registry.corp:5000", "registry.corp registry.corp:5001"),
            ("*.corp.test:443", "a.corp.test", "a.corp.test:5000"),
            ("10.0.0.0/8,fd00::/8", "10.1.2.3:5000 [fd00::1]", "192.0.2.1 10.test"),
            ("10.0.0.1:5000,[fd00::1]:5000", "10.0.0.1:5000 [fd00::1]:5000", "10.0.0.1 [fd00::1]"),
            ("fd00::1:443", "[fd00::1:443]:5000", "[fd00::1]"),
            (" A.Test , ,:443,.,b.test:x,bücher.test", "a.test xn--bcher-kva.test", "b.test"),
        ] {
            let exceptions = Exceptions::parse(list);
            let is_direct = |host| exceptions.contains(&format!("https://{host}").parse().unwrap());

            assert!(direct.split_whitespace().all(is_direct), "{list}: {direct}");
            assert!(!proxied.split_whitespace().any(is_direct), "{list}: {proxied}");
        }
    }
}
