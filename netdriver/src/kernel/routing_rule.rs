//! Netlink messages for the rules that choose a routing table: `RTM_NEWRULE`, `RTM_GETRULE`.

use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};

use super::state::{RoutingRule, Selector};
use crate::family::Family;

/// Reads the rules of both families.
pub fn dump() -> RouteNetlinkMessage {
    RouteNetlinkMessage::GetRule(RuleMessage::default())
}

/// Rules by mark come first, since they know the connection.
pub fn add(rule: &RoutingRule) -> RouteNetlinkMessage {
    let mut message = RuleMessage::default();
    message.header.action = RuleAction::ToTable;
    message.header.family =
        if rule.family == Family::V4 { AddressFamily::Inet } else { AddressFamily::Inet6 };
    message.attributes = vec![RuleAttribute::Table(rule.table)];
    match rule.selector {
        Selector::Mark { value, mask } => {
            let priority = RuleAttribute::Priority(rule.table);
            message.attributes.extend([priority, RuleAttribute::FwMark(value), RuleAttribute::FwMask(mask)]);
        }
        Selector::Source(address) => {
            message.header.src_len = if address.is_ipv4() { 32 } else { 128 };
            message
                .attributes
                .extend([RuleAttribute::Priority(2 * rule.table), RuleAttribute::Source(address)]);
        }
    }
    RouteNetlinkMessage::NewRule(message)
}

/// `None` for rules with other selectors.
pub fn parse(message: &RouteNetlinkMessage) -> Option<RoutingRule> {
    let RouteNetlinkMessage::NewRule(message) = message else { return None };
    let (mut source, mut value, mut mask, mut table) = (None, None, None, None);
    for attribute in &message.attributes {
        match attribute {
            RuleAttribute::Source(address) => source = Some(Selector::Source(*address)),
            RuleAttribute::FwMark(mark) => value = Some(*mark),
            RuleAttribute::FwMask(bits) => mask = Some(*bits),
            RuleAttribute::Table(number) => table = Some(*number),
            _ => {}
        }
    }
    let family = match message.header.family {
        AddressFamily::Inet => Family::V4,
        AddressFamily::Inet6 => Family::V6,
        _ => return None,
    };
    let selector = source.or_else(|| Some(Selector::Mark { value: value?, mask: mask? }))?;
    Some(RoutingRule { family, selector, table: table? })
}
