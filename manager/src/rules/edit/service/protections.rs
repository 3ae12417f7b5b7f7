//! Words a warning for each protection that a service loses with a new spec. [`crate::rules::protections`] decides which
//! of them stay.

mod routes;
mod transition;

use proto::model::{Policy, PolicyRule, Selector, ServiceSpec};

pub(crate) use self::transition::RouteTransition;
use crate::rules::protections::loosened_port;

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
    let port = after.ports.iter().find(|port| loosened_port(&before.ports, port).is_some())?;
    Some(format!("more clients can reach port {}", port.published.unwrap_or(port.target)))
}
