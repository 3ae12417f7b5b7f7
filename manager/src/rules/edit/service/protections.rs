//! Finds the protections that a service loses with a new spec. A deploy or a rollback replaces the whole spec,
//! so its user may not know about them.

mod routes;
mod transition;

use proto::model::{Policy, PolicyRule, PortConfig, Selector, ServiceSpec};

pub(crate) use self::transition::RouteTransition;

pub(crate) struct Loss {
    /// The name that `stack diff` has for the setting.
    pub setting: &'static str,
    pub warning: String,
}

pub(crate) fn lost(before: &ServiceSpec, after: &ServiceSpec) -> Vec<Loss> {
    let findings = [
        ("allow-from", lifted_rules(&before.inbound, &after.inbound)),
        ("allow-egress", lifted_rules(&before.task.egress, &after.task.egress)),
        ("ports", opened_port(before, after)),
        ("routes", routes::weakened(&before.routes, &after.routes)),
        (
            "at-most-one",
            (before.at_most_one && !after.at_most_one).then(|| "two tasks may run at once".into()),
        ),
    ];

    let name = &after.annotations.name;
    let loss = |(setting, finding): (_, Option<String>)| {
        let warning = format!("service {name} loses a protection ({setting}): {}", finding?);
        Some(Loss { setting, warning })
    };
    findings.into_iter().filter_map(loss).collect()
}

fn lifted_rules(before: &Policy, after: &Policy) -> Option<String> {
    match (why_open(before), why_open(after)) {
        (None, Some(reason)) => Some(reason.into()),
        _ => None,
    }
}

fn why_open(policy: &Policy) -> Option<&'static str> {
    if policy.rules.is_empty() {
        Some("all its rules are removed")
    } else if policy.is_audit {
        Some("its rules are only audited")
    } else if policy.rules.contains(&PolicyRule { peer: Selector::Any, ports: None }) {
        Some("the rule \"any\" allows everything")
    } else {
        None
    }
}

fn opened_port(before: &ServiceSpec, after: &ServiceSpec) -> Option<String> {
    let is_opened = |new: &&PortConfig| {
        let is_same = |old: &&PortConfig| old.protocol == new.protocol && old.target == new.target;
        let mut earlier = before.ports.iter().filter(is_same).peekable();
        earlier.peek().is_some() && earlier.all(|old| is_wider(new, old))
    };

    let port = after.ports.iter().find(is_opened)?;
    Some(format!("more clients can reach port {}", port.published.unwrap_or(port.target)))
}

fn is_wider(new: &PortConfig, old: &PortConfig) -> bool {
    let is_bound = |port: &PortConfig| port.host_ip.is_some_and(|net| net.prefix_len() > 0);
    let was_allowed = |clients| old.allow.iter().any(|net| net.contains(clients));
    let has_new_clients = new.allow.is_empty() || !new.allow.iter().all(was_allowed);

    (is_bound(old) && !is_bound(new)) || (!old.allow.is_empty() && has_new_clients)
}
