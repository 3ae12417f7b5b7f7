//! The rules of network policy, and their one text form. Nodes and `network trace` both decide with them.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;

use super::{Port, Protocol, address_or_subnet, parse_address_or_subnet};
use crate::field::Expected;
pub use crate::network::DefaultPolicy;

/// The option of an overlay network that holds its [`DefaultPolicy`].
pub const POLICY_OPTION: &str = "policy";

/// The default value restricts nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    pub rules: Vec<PolicyRule>,
    /// Packets that no rule allows are counted, but not dropped.
    pub is_audit: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PolicyRule {
    pub peer: Selector,
    /// `None`: all protocols.
    pub ports: Option<PortRange>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Selector {
    /// It lets a policy allow nothing.
    None,
    Any,
    /// In lower case, since no two services differ only in that.
    Service(String),
    Stack(String),
    Subnet(IpNet),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PortRange {
    pub protocol: Protocol,
    pub first: u16,
    pub last: u16,
}

/// The other end of a connection. Names that it does not have are empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct Party<'a> {
    pub service: &'a str,
    pub stack: &'a str,
    pub addresses: &'a [IpAddr],
}

impl Policy {
    pub const fn is_set(&self) -> bool {
        self.is_audit || !self.rules.is_empty()
    }

    pub fn rules_for(&self, party: Party<'_>) -> impl Iterator<Item = &PolicyRule> {
        self.rules.iter().filter(move |rule| match &rule.peer {
            Selector::None => false,
            Selector::Any => true,
            Selector::Service(name) => name.eq_ignore_ascii_case(party.service),
            Selector::Stack(name) => name == party.stack,
            Selector::Subnet(net) => party.addresses.iter().any(|address| net.contains(address)),
        })
    }

    /// The rule that allows a connection to `port`. Without a port, it is about a ping, which any rule for the party allows.
    pub fn allowing(&self, party: Party<'_>, port: Option<Port>) -> Option<&PolicyRule> {
        let contains = |(range, port): (PortRange, Port)| {
            range.protocol == port.protocol && (range.first..=range.last).contains(&port.number)
        };
        self.rules_for(party).find(|rule| rule.ports.zip(port).is_none_or(contains))
    }

    /// The rules and the mode, for people.
    pub fn words(&self) -> impl Iterator<Item = String> {
        self.rules.iter().map(ToString::to_string).chain(self.is_audit.then(|| "(audit)".into()))
    }
}

impl DefaultPolicy {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Audit => "audit",
            Self::Deny => "deny",
        }
    }

    /// The policy of a service that has none of its own.
    pub fn policy(self) -> Option<Policy> {
        let rules = vec![PolicyRule { peer: Selector::None, ports: None }];
        (self != Self::Allow).then_some(Policy { rules, is_audit: self == Self::Audit })
    }
}

impl FromStr for DefaultPolicy {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        let found = [Self::Allow, Self::Audit, Self::Deny]
            .into_iter()
            .find(|it| it.name().eq_ignore_ascii_case(text));
        found.ok_or(Expected("allow, audit or deny"))
    }
}

impl FromStr for PolicyRule {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        let text = text.trim();
        let (peer, ports) = match text.rsplit_once(':') {
            Some((peer, ports)) if peer.ends_with(']') || !peer.contains(':') => (peer, Some(ports.parse()?)),
            _ => (text, None),
        };
        match peer.parse()? {
            Selector::None if ports.is_some() => Err(Expected("no port after none")),
            peer => Ok(Self { peer, ports }),
        }
    }
}

impl FromStr for Selector {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        if let Some(net) = parse_address_or_subnet(text.trim_matches(['[', ']'])) {
            return Ok(Self::Subnet(net));
        }
        let (kind, name) = text.split_once('=').unwrap_or(("", text));
        let selector = match (kind.to_ascii_lowercase().as_str(), name.to_ascii_lowercase().as_str()) {
            ("", "none") => Some(Self::None),
            ("", "any" | "*") => Some(Self::Any),
            ("" | "service", _) => Self::service(name),
            ("stack", _) => Self::stack(name),
            _ => None,
        };
        selector.ok_or(Expected(
            "a service, stack=NAME, an address, a subnet, any or none; host names are not supported",
        ))
    }
}

impl Selector {
    pub(crate) fn service(name: &str) -> Option<Self> {
        is_name(name, b"-_").then(|| Self::Service(name.to_ascii_lowercase()))
    }

    pub(crate) fn stack(name: &str) -> Option<Self> {
        is_name(name, b"-_.").then(|| Self::Stack(name.into()))
    }
}

fn is_name(name: &str, punctuation: &[u8]) -> bool {
    (1..=63).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || punctuation.contains(&byte))
}

impl FromStr for PortRange {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        let (range, protocol) = text.split_once('/').unwrap_or((text, Protocol::Tcp.name()));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        match (Protocol::from_name(protocol), first.parse(), last.parse()) {
            (Some(protocol), Ok(first @ 1..), Ok(last)) if first <= last => {
                Ok(Self { protocol, first, last })
            }
            _ => Err(Expected("one port or range after the colon, such as 5432, 53/udp or 8000-8099")),
        }
    }
}

impl fmt::Display for PolicyRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.peer {
            Selector::None => f.write_str("none"),
            Selector::Any => f.write_str("any"),
            Selector::Service(name) if name == "none" || name == "any" => write!(f, "service={name}"),
            Selector::Service(name) => f.write_str(name),
            Selector::Stack(name) => write!(f, "stack={name}"),
            Selector::Subnet(net @ IpNet::V6(_)) => write!(f, "[{}]", address_or_subnet(net)),
            Selector::Subnet(net) => f.write_str(&address_or_subnet(net)),
        }?;
        let Some(PortRange { protocol, first, last }) = self.ports else { return Ok(()) };
        write!(f, ":{first}")?;
        if last > first {
            write!(f, "-{last}")?;
        }
        if protocol == Protocol::Tcp { Ok(()) } else { write!(f, "/{}", protocol.name()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_have_one_spelling() {
        for (text, expected) in [
            ("API:80/TCP", "api:80"),
            ("*:53-53/udp", "any:53/udp"),
            ("fd00::1/64", "[fd00::/64]"),
            ("Service=any", "service=any"),
        ] {
            assert_eq!(text.parse::<PolicyRule>().unwrap().to_string(), expected);
        }
        for text in ["", "api:0", "api:9-1", "api:80,443", "example.com:443", "10.0.0.300", "none:80"] {
            assert!(text.parse::<PolicyRule>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_rule_must_match_both_the_party_and_the_port() {
        let rules =
            ["api:80", "stack=shop:90-99", "10.0.0.0/24:53/udp", "other"].map(|text| text.parse().unwrap());
        let policy = Policy { rules: rules.into(), is_audit: false };
        let party = Party { service: "Api", stack: "shop", addresses: &[[10, 0, 0, 9].into()] };
        let allows = |protocol, number| policy.allowing(party, Some(Port { protocol, number })).is_some();
        assert!(allows(Protocol::Tcp, 80) && allows(Protocol::Tcp, 99) && allows(Protocol::Udp, 53));
        assert!(!allows(Protocol::Udp, 80) && !allows(Protocol::Tcp, 53));
        assert_eq!(policy.allowing(Party::default(), None), None);
    }
}
