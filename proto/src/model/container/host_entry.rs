//! A line for the `/etc/hosts` of a container.

use std::net::IpAddr;
use std::str::FromStr;

use crate::model::network::HOST_GATEWAY;

/// `<address> <name> [<alias>…]`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostEntry {
    pub address: HostAddress,
    pub names: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostAddress {
    Ip(IpAddr),
    /// `host-gateway`: the address at which the task reaches its node.
    Gateway,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a line of /etc/hosts")]
pub struct InvalidHostEntry;

impl FromStr for HostEntry {
    type Err = InvalidHostEntry;

    fn from_str(line: &str) -> Result<Self, InvalidHostEntry> {
        let mut words = line.split_whitespace();
        let address = match words.next().ok_or(InvalidHostEntry)? {
            HOST_GATEWAY => HostAddress::Gateway,
            address => HostAddress::Ip(address.parse().map_err(|_| InvalidHostEntry)?),
        };
        let names = Vec::from_iter(words.map(str::to_owned));
        // A line break would add another entry.
        if names.is_empty() || line.chars().any(char::is_control) {
            return Err(InvalidHostEntry);
        }
        Ok(Self { address, names })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_one_line_with_an_address_and_names() {
        let names = vec!["node".to_owned(), "n".to_owned()];
        assert_eq!("host-gateway node  n".parse(), Ok(HostEntry { address: HostAddress::Gateway, names }));
        assert!("fd00::1 six".parse::<HostEntry>().is_ok());
        for line in ["", "db 10.0.0.1", "db:10.0.0.1", "10.0.0.1", "host-gateway", "10.0.0.1 a\n10.0.0.2 b"] {
            assert_eq!(line.parse::<HostEntry>(), Err(InvalidHostEntry), "{line}");
        }
    }
}
