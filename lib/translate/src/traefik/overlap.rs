//! Compares the routers of each host name. Traefik chooses among them by priority, and the proxy by the longest path.
//!
//! Invariant: no request that one router would get reaches a route of another that protects it differently.

use proto::model::Route;

use super::router::{Converted, Router};
use super::rule::Alternative;

pub(super) fn resolve(routers: &mut [Router]) {
    drop_plain_twins(routers);

    // A router that is left out may have further host names, on which it then rules out others.
    while let Some((index, reason)) = first_conflict(routers) {
        routers[index].result = Err(reason);
    }
}

/// A route redirects HTTP to HTTPS by itself.
fn drop_plain_twins(routers: &mut [Router]) {
    let secure =
        Vec::from_iter(routers.iter().filter(|it| !it.is_plain).flat_map(|it| it.alternatives.clone()));
    let has_twin = |own: &Alternative| secure.iter().any(|it| it.host == own.host && it.prefix == own.prefix);

    for router in routers.iter_mut().filter(|router| router.is_plain && !router.alternatives.is_empty()) {
        let mut notes = Vec::new();
        if !router.redirects_to_https {
            if !router.alternatives.iter().all(has_twin) {
                continue;
            }
            notes.push(format!(
                "router {} is not needed, because a route redirects HTTP to HTTPS",
                router.name
            ));
        }
        router.alternatives.clear();
        router.result = Ok(Converted { routes: Vec::new(), notes });
    }
}

fn first_conflict(routers: &[Router]) -> Option<(usize, String)> {
    routers.iter().enumerate().find_map(|(index, router)| {
        let reason = router
            .routes()
            .iter()
            .find_map(|route| routers.iter().find_map(|other| conflict(router, route, other)))?;
        Some((index, reason))
    })
}

/// Says why `route` would take requests from `other`.
fn conflict(router: &Router, route: &Route, other: &Router) -> Option<String> {
    let host = route.host.as_str();
    let name = &other.name;
    let mut alternatives =
        other.alternatives.iter().filter(|it| it.host.as_ref().is_none_or(|own| own == host));
    if other.result.is_err() {
        return alternatives.next().map(|_| {
            format!("its route could take requests for {host} from router {name}, which is left out")
        });
    }

    let is_same_service = router.service == other.service;
    let is_same_router = is_same_service && router.name == other.name;
    for rival in other.routes().iter().filter(|rival| rival.host == route.host) {
        if rival.path == route.path {
            if rival != route || !is_same_service {
                return Some(format!("router {name} also matches {}, with another result", route.location()));
            }
        } else if route.path.starts_with(&rival.path) {
            let is_outranked = !is_same_router && other.priority >= router.priority;
            let reason = format!(
                "router {name} may get its requests in Traefik, but among routes the longer path wins"
            );

            if router.is_plain != other.is_plain {
                return Some(reason);
            }
            if is_outranked {
                return Some(format!(
                    "{reason}: if that is right, give this router a higher priority than {name}"
                ));
            }
        } else if rival.path.starts_with(&route.path) && !is_same_router && guards_more(rival, route) {
            let path = &rival.path;
            if alternatives.clone().any(|it| it.prefix.as_ref() == Some(path)) && is_same_service {
                return Some(format!(
                    "router {name} also protects paths like {path}.php, but a route matches whole segments: \
                     if that is enough, write PathPrefix(`{path}/`)"
                ));
            }
        }
    }
    None
}

fn guards_more(route: &Route, than: &Route) -> bool {
    route.is_protected() && route.access != than.access
}
