//! Finds the requests that a service's new routes protect less than its old ones.

use std::collections::BTreeSet;

use proto::model::{Route, TaskRoots, Tls};

use crate::error::enumerate;
use crate::rules::routes::are_covered;

/// A removed route leaves its requests to a shorter path, and a longer path takes some from an older route.
pub(super) fn weakened(before: &[Route], after: &[Route]) -> Option<String> {
    if before == after {
        return None;
    }

    let findings = before.iter().chain(after).filter_map(|place| {
        let old = place.served_by(before)?;
        let new = place.served_by(after).filter(|new| new.redirect.is_none())?;
        Some(format!("{} is served {}", place.location(), weakening(old, &[new])?))
    });

    let findings = Vec::from_iter(BTreeSet::from_iter(findings));
    (!findings.is_empty()).then(|| enumerate(&findings))
}

/// Completes the sentence "The location is served …". A request must pass the protections of all `shares`.
pub(super) fn weakening(old: &Route, shares: &[&Route]) -> Option<String> {
    let kept = Vec::from_iter(shares.iter().copied().flat_map(protections));
    let lost = Vec::from_iter(protections(old).into_iter().filter(|name| !kept.contains(name)));
    if !lost.is_empty() {
        return Some(format!("without {}", lost.join(" and ")));
    }

    let is_as_strict = |new: &&Route| {
        !new.access.allowed.is_empty() && are_covered(&new.access.allowed, &old.access.allowed)
    };
    if is_restricted(old) && !shares.iter().any(is_as_strict) {
        return Some("to more addresses".into());
    }

    let exempt = &old.maintenance.as_ref()?.allowed;
    let mut maintenances = shares.iter().filter_map(|new| new.maintenance.as_ref());
    let is_as_closed = maintenances.any(|new| are_covered(&new.allowed, exempt));
    (!is_as_closed).then(|| "to more addresses during its maintenance".into())
}

pub(super) fn is_restricted(route: &Route) -> bool {
    let allowed = &route.access.allowed;
    !allowed.is_empty() && allowed.iter().all(|net| net.prefix_len() > 0)
}

fn protections(route: &Route) -> Vec<&'static str> {
    let access = &route.access;
    let verifies_tasks = route.task_tls.as_ref().is_some_and(|tls| tls.roots != TaskRoots::Insecure);

    let all = [
        (route.tls != Tls::None, "TLS"),
        (access.basic_auth.is_some(), "basic-auth"),
        (access.forward_auth.is_some(), "forward-auth"),
        (is_restricted(route), "allow"),
        (access.rate_limit.is_some(), "rate-limit"),
        (access.max_body_bytes.is_some(), "max-body"),
        (verifies_tasks, "a verified task-tls"),
        (route.maintenance.is_some(), "maintenance"),
    ];
    all.into_iter().filter_map(|(is_used, name)| is_used.then_some(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routes(list: &str) -> Vec<Route> {
        list.split(' ').map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn a_protection_is_lost_wherever_an_open_route_gets_its_requests() {
        let before = routes("a.b.lan/x:80,allow=10.0.0.1");

        for (after, opened) in [
            ("a.b.lan/x:80,compress", Some("a.b.lan/x")),
            ("a.b.lan:80", Some("a.b.lan/x")),
            ("*.b.lan:80", Some("a.b.lan/x")),
            ("*:80", Some("a.b.lan/x")),
            ("a.b.lan/x:80,allow=10.0.0.1 a.b.lan/x/y:80", Some("a.b.lan/x/y")),
            ("a.b.lan/x:80,allow=10.0.0.1 a.b.lan:80", None),
            ("a.b.lan/xy:80", None),
        ] {
            let warning = opened.map(|location| format!("{location} is served without allow"));
            assert_eq!(weakened(&before, &routes(after)), warning, "{after}");
        }
    }

    #[test]
    fn a_further_exception_weakens_a_maintenance() {
        let strict = routes("a.lan:80,maintenance,maintenance-allow=10.1.1.1");
        let lax = routes("a.lan:80,maintenance,maintenance-allow=0.0.0.0/0");

        let warning = "a.lan is served to more addresses during its maintenance";
        assert_eq!(weakened(&strict, &lax).as_deref(), Some(warning));
        assert_eq!(weakened(&lax, &strict), None);
    }

    #[test]
    fn each_weakened_location_is_named_once() {
        let strict = routes("a.lan:80,allow=10.0.0.1 b.lan:80,allow=10.0.0.1,max-body=1MiB");
        let lax = routes("a.lan:80,allow=10.0.0.0/8 b.lan:80");

        let warning = "a.lan is served to more addresses, b.lan is served without allow and max-body";
        assert_eq!(weakened(&strict, &lax).as_deref(), Some(warning));
        assert_eq!(weakened(&lax, &strict), None);
    }
}
