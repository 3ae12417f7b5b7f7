//! Finds the requests that a service's new routes protect less than its old ones.

use proto::model::{HostName, Route, TaskRoots, Tls};

use crate::error::enumerate;

/// A removed route leaves its requests to a shorter path, and a longer path takes some from an older route.
pub(super) fn weakened(before: &[Route], after: &[Route]) -> Option<String> {
    if before == after {
        return None;
    }

    before.iter().chain(after).find_map(|place| {
        let old = serving(before, place)?;
        let new = serving(after, place).filter(|new| new.redirect.is_none())?;
        let lost = lost_options(old, new);
        (!lost.is_empty()).then(|| format!("{} is served without {}", place.location(), enumerate(&lost)))
    })
}

/// The route that gets the requests for the location of `place`.
fn serving<'a>(routes: &'a [Route], place: &Route) -> Option<&'a Route> {
    HostName::candidates(place.host.as_str()).find_map(|host| {
        let matching = routes.iter().filter(|route| route.host == host && route.matches_path(&place.path));
        matching.max_by_key(|route| route.path.len())
    })
}

fn lost_options(old: &Route, new: &Route) -> Vec<String> {
    let kept = protections(new);
    protections(old).into_iter().filter(|name| !kept.contains(name)).map(String::from).collect()
}

fn protections(route: &Route) -> Vec<&'static str> {
    let access = &route.access;
    let is_restricted = !access.allowed.is_empty() && access.allowed.iter().all(|net| net.prefix_len() > 0);
    let verifies_tasks = route.task_tls.as_ref().is_some_and(|tls| tls.roots != TaskRoots::Insecure);

    let all = [
        (route.tls != Tls::None, "TLS"),
        (access.basic_auth.is_some(), "basic-auth"),
        (access.forward_auth.is_some(), "forward-auth"),
        (is_restricted, "allow"),
        (access.rate_limit.is_some(), "rate-limit"),
        (access.max_body_bytes.is_some(), "max-body"),
        (verifies_tasks, "a verified task-tls"),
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
            ("a.b.lan/x:80,allow=10.0.0.2 a.b.lan:80", None),
            ("a.b.lan/xy:80", None),
        ] {
            let warning = opened.map(|location| format!("{location} is served without allow"));
            assert_eq!(weakened(&before, &routes(after)), warning, "{after}");
        }
    }
}
