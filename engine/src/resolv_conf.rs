//! Reads and writes `/etc/resolv.conf`. The format is described in resolv.conf(5).

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use serde::{Deserialize, Serialize};

/// Means no search domain at all, not even those of the node, as in Docker.
const NO_DOMAIN: &str = ".";
/// With this option the C library asks for every name as it is before it tries search domains, and musl never tries
/// them.
const NO_SEARCH: &str = "ndots:0";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ResolvConf {
    pub nameservers: Vec<Nameserver>,
    pub search: Vec<String>,
    pub options: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nameserver {
    pub address: IpAddr,
    /// The device, by name or number, that leads to a link-local address: `eth0` in `fe80::1%eth0` (RFC 4007 section
    /// 11).
    pub zone: Option<String>,
}

impl From<IpAddr> for Nameserver {
    fn from(address: IpAddr) -> Self {
        Self { address, zone: None }
    }
}

impl Nameserver {
    fn parse(text: &str) -> Option<Self> {
        let Some((address, zone)) = text.split_once('%') else { return text.parse().ok().map(IpAddr::into) };
        let address: Ipv6Addr = address.parse().ok().filter(|_| !zone.is_empty())?;
        Some(Self { address: address.into(), zone: Some(zone.to_owned()) })
    }
}

impl fmt::Display for Nameserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.zone {
            Some(zone) => write!(f, "{}%{zone}", self.address),
            None => write!(f, "{}", self.address),
        }
    }
}

/// The settings of a task for its `/etc/resolv.conf`. An empty one is taken from the node's file. The name server is
/// always that of this node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Dns {
    /// A single `.` means no search domain.
    pub search: Vec<String>,
    pub options: Vec<String>,
}

impl Dns {
    /// The file of the task. Names without dots are asked for as they are, unless the options say otherwise, since they
    /// are often names of services.
    pub fn resolv_conf(&self, nameserver: IpAddr, node: &ResolvConf) -> ResolvConf {
        let search = if self.search.is_empty() { &node.search } else { &self.search };
        let options = if self.options.is_empty() { &node.options } else { &self.options };
        let own = (!options.iter().any(|option| option.starts_with("ndots:"))).then(|| NO_SEARCH.to_owned());
        ResolvConf {
            nameservers: vec![nameserver.into()],
            search: search.iter().filter(|domain| *domain != NO_DOMAIN).cloned().collect(),
            options: options.iter().cloned().chain(own).collect(),
        }
    }
}

impl ResolvConf {
    /// The search domains that clients may not use by themselves, depending on their C library.
    pub fn unused_search(&self) -> &[String] {
        if self.options.iter().any(|option| option == NO_SEARCH) { &self.search } else { &[] }
    }

    /// Ignores lines that are not understood, as the C library does.
    pub fn parse(text: &str) -> Self {
        let mut conf = Self::default();
        for line in text.lines() {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") => {
                    conf.nameservers.extend(words.next().and_then(Nameserver::parse));
                }
                // If there are several, the last one applies.
                Some("search" | "domain") => conf.search = words.map(str::to_owned).collect(),
                Some("options") => conf.options.extend(words.map(str::to_owned)),
                _ => {}
            }
        }
        conf
    }
}

impl fmt::Display for ResolvConf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for server in &self.nameservers {
            writeln!(f, "nameserver {server}")?;
        }
        for (key, values) in [("search", &self.search), ("options", &self.options)] {
            if !values.is_empty() {
                writeln!(f, "{key} {}", values.join(" "))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_lines_are_kept_and_others_ignored() {
        let text = "nameserver 9.9.9.9\nnameserver fd00::1\nnameserver fe80::1%eth0\nsearch a.b c\noptions ndots:2 rotate\n";
        let conf = ResolvConf::parse(text);
        assert_eq!(conf.nameservers.len(), 3);
        assert_eq!(conf.to_string(), text);
        let odd = "# nameserver 1.1.1.1\n;x\nnameserver\nnameserver fe80::1%\nnameserver 192.0.2.1%eth0\ndomain x\nsearch y\nsortlist z\n";
        let expected = ResolvConf { search: vec!["y".into()], ..ResolvConf::default() };
        assert_eq!(ResolvConf::parse(odd), expected);
    }

    #[test]
    fn the_file_of_a_task_has_its_settings_or_those_of_the_node() {
        let node = ResolvConf::parse(
            "nameserver 127.0.0.53\nnameserver 9.9.9.9\nsearch x\noptions rotate ndots:2\n",
        );
        let case = |search: &[&str], options: &[&str]| {
            let owned = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect();
            let dns = Dns { search: owned(search), options: owned(options) };
            let conf = dns.resolv_conf([127, 0, 0, 11].into(), &node);
            (conf.to_string(), conf.unused_search().len())
        };
        let of_node = "nameserver 127.0.0.11\nsearch x\noptions rotate ndots:2\n";
        assert_eq!(case(&[], &[]), (of_node.into(), 0));
        let own = "nameserver 127.0.0.11\nsearch a.b c\noptions timeout:1 ndots:0\n";
        assert_eq!(case(&["a.b", "c"], &["timeout:1"]), (own.into(), 2));
        assert_eq!(case(&["."], &["ndots:1"]), ("nameserver 127.0.0.11\noptions ndots:1\n".into(), 0));
    }
}
