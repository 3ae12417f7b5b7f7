//! Converts the rules of network policy. They are written both as messages and as the texts of release 0.3.

use super::enums::enum_in;
use super::scalar::{each, parse_each, required, subnet};
use super::{Error, Within};
use crate::model::{Policy, PolicyRule, PortRange, Selector};
use crate::wire::rule_spec::{Group, Peer, Ports};
use crate::wire::{self, port_config};

impl TryFrom<Option<wire::Policy>> for Policy {
    type Error = Error;

    fn try_from(policy: Option<wire::Policy>) -> Result<Self, Error> {
        let wire::Policy { rule_specs, rules: texts, audit } = policy.unwrap_or_default();
        let rules = if rule_specs.is_empty() {
            parse_each("rules", texts)?
        } else {
            each("rules", rule_specs, PolicyRule::try_from)?
        };
        Ok(Self { rules, is_audit: audit })
    }
}

impl From<&Policy> for Option<wire::Policy> {
    fn from(policy: &Policy) -> Self {
        policy.is_set().then(|| wire::Policy {
            rule_specs: policy.rules.iter().map(Into::into).collect(),
            rules: policy.rules.iter().map(ToString::to_string).collect(),
            audit: policy.is_audit,
        })
    }
}

impl TryFrom<wire::RuleSpec> for PolicyRule {
    type Error = Error;

    fn try_from(rule: wire::RuleSpec) -> Result<Self, Error> {
        let peer = peer_in(required("peer", rule.peer)?)?;
        let ports = rule.ports.map(ports_in).transpose().within("ports")?;

        match (peer, ports) {
            (Selector::None, Some(ports)) => Err(Error::invalid("ports", ports.first, "no port for none")),
            (peer, ports) => Ok(Self { peer, ports }),
        }
    }
}

impl From<&PolicyRule> for wire::RuleSpec {
    fn from(rule: &PolicyRule) -> Self {
        let peer = match &rule.peer {
            Selector::None => Peer::Group(Group::None.into()),
            Selector::Any => Peer::Group(Group::Any.into()),
            Selector::Service(name) => Peer::Service(name.clone()),
            Selector::Stack(name) => Peer::Stack(name.clone()),
            Selector::Subnet(net) => Peer::Subnet(net.to_string()),
        };
        let ports = rule.ports.map(|range| Ports {
            protocol: port_config::Protocol::from(range.protocol).into(),
            first: range.first.into(),
            last: range.last.into(),
        });
        Self { peer: Some(peer), ports }
    }
}

fn peer_in(peer: Peer) -> Result<Selector, Error> {
    match peer {
        Peer::Group(group) => match enum_in::<Group, Group>("group", group)? {
            Group::None => Ok(Selector::None),
            Group::Any => Ok(Selector::Any),
        },
        Peer::Service(name) => {
            Selector::service(&name).ok_or_else(|| Error::invalid("service", name, "a name"))
        }
        Peer::Stack(name) => Selector::stack(&name).ok_or_else(|| Error::invalid("stack", name, "a name")),
        Peer::Subnet(text) => subnet("subnet", &text).map(Selector::Subnet),
    }
}

fn ports_in(Ports { protocol, first, last }: Ports) -> Result<PortRange, Error> {
    let protocol = enum_in::<port_config::Protocol, _>("protocol", protocol)?;
    match (u16::try_from(first), u16::try_from(last)) {
        (Ok(first @ 1..), Ok(last)) if first <= last => Ok(PortRange { protocol, first, last }),
        _ => Err(Error::invalid("", format!("{first}-{last}"), "a range within 1-65535")),
    }
}
