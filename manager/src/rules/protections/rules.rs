//! Compares the rules of network policies, and the clients of published ports.

use proto::model::{Policy, PolicyRule, PortConfig, Selector};

use super::Loosening;

/// A policy that only audits protects nothing.
pub(super) fn loosening(old: &Policy, new: &Policy) -> Option<Loosening> {
    (!old.is_audit && !is_within(new, old)).then(|| Loosening::of(new.is_set(), is_within(old, new)))
}

/// Returns an `earlier` port with the same target or number, if `port` admits more clients than each of those.
pub(crate) fn loosened_port<'a>(
    earlier: &'a [PortConfig],
    port: &PortConfig,
) -> Option<(&'a PortConfig, Loosening)> {
    let same = || earlier.iter().filter(|old| is_same_port(old, port));
    let old = same().find(|old| old.published == port.published).or_else(|| same().next())?;

    let is_set = !port.allow.is_empty() || is_bound(port);
    same().all(|old| is_wider(port, old)).then(|| (old, Loosening::of(is_set, !is_wider(old, port))))
}

pub(crate) fn is_same_port(one: &PortConfig, other: &PortConfig) -> bool {
    one.protocol == other.protocol
        && (one.target == other.target || (one.published.is_some() && one.published == other.published))
}

fn is_wider(new: &PortConfig, old: &PortConfig) -> bool {
    let was_allowed = |clients| old.allow.iter().any(|net| net.contains(clients));
    let has_new_clients = new.allow.is_empty() || !new.allow.iter().all(was_allowed);

    (is_bound(old) && !is_bound(new)) || (!old.allow.is_empty() && has_new_clients)
}

fn is_bound(port: &PortConfig) -> bool {
    port.host_ip.is_some_and(|net| net.prefix_len() > 0)
}

/// Returns whether `policy` allows nothing that `limit` would drop or count.
pub(crate) fn is_within(policy: &Policy, limit: &Policy) -> bool {
    if !limit.is_set() {
        return true;
    }
    // An unset policy allows everything, and one that only audits drops nothing.
    if !policy.is_set() || (policy.is_audit && !limit.is_audit) {
        return false;
    }

    let mut allowing = policy.rules.iter().filter(|rule| rule.peer != Selector::None);
    allowing.all(|rule| limit.rules.iter().any(|wider| includes(wider, rule)))
}

fn includes(wider: &PolicyRule, rule: &PolicyRule) -> bool {
    let has_peer = match (&wider.peer, &rule.peer) {
        (Selector::Any, _) => true,
        (Selector::Subnet(wider), Selector::Subnet(subnet)) => wider.contains(subnet),
        (wider, peer) => wider == peer,
    };
    let has_ports = wider.ports.is_none_or(|wider| {
        rule.ports.is_some_and(|it| {
            it.protocol == wider.protocol && wider.first <= it.first && it.last <= wider.last
        })
    });
    has_peer && has_ports
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(text: &str) -> Policy {
        let rules = text.trim_end_matches("(audit)").split_whitespace().map(|rule| rule.parse().unwrap());
        Policy { rules: rules.collect(), is_audit: text.ends_with("(audit)") }
    }

    #[test]
    fn a_policy_is_within_another_only_if_it_allows_nothing_more() {
        for (tighter, looser) in [
            ("any", ""),
            ("none", "api"),
            ("api", "api web"),
            ("api:80", "api"),
            ("api:80", "any:80"),
            ("api:80-81", "api:80-82"),
            ("api:53", "api:53 api:53/udp"),
            ("10.0.1.0/24:443", "10.0.0.0/8:443"),
            ("api", "api (audit)"),
            ("(audit)", ""),
        ] {
            assert!(is_within(&policy(tighter), &policy(looser)), "{tighter:?} in {looser:?}");
            assert!(!is_within(&policy(looser), &policy(tighter)), "{looser:?} in {tighter:?}");
        }
    }
}
