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
        let reason = router.routes().iter().find_map(|route| {
            let with_other = routers.iter().find_map(|other| conflict(router, route, other));
            with_other.or_else(|| widened_path(router, route, routers))
        })?;
        Some((index, reason))
    })
}

/// Says why `route` would take requests from `other`.
fn conflict(router: &Router, route: &Route, other: &Router) -> Option<String> {
    if other.result.is_ok() {
        return other.routes().iter().find_map(|rival| Pair { router, route, other, rival }.conflict());
    }

    let host = route.host.as_str();
    let is_fallback = other.priority < router.priority && !router.is_plain;
    let gets_requests = |alternative: &Alternative| match alternative.host.as_deref() {
        Some(name) if name == host || is_in_wildcard(name, host) => true,
        Some(name) => is_in_wildcard(host, name) && !is_fallback,
        None => !is_fallback,
    };

    other.alternatives.iter().any(gets_requests).then(|| {
        format!("its route could take requests for {host} from router {}, which is left out", other.name)
    })
}

/// A route for `Path` also gets the paths below it. The same service must have got them with no more protection.
fn widened_path(router: &Router, route: &Route, routers: &[Router]) -> Option<String> {
    let mut sources = router.alternatives.iter().filter(|it| is_source(it, route)).peekable();
    sources.peek()?;
    if !sources.all(|source| source.is_exact) {
        return None;
    }

    let is_above = |it: &Route| it.host == route.host && route.path.starts_with(&format!("{}/", it.path));
    let routes = routers.iter().flat_map(|owner| owner.routes().iter().map(move |it| (owner, it)));
    let parent = routes.filter(|(_, it)| is_above(it)).max_by_key(|(_, it)| it.path.len());

    let is_covered = parent.is_some_and(|(owner, parent)| {
        owner.service == router.service && parent.redirect.is_none() && !guards_more(parent, route)
    });
    (!is_covered).then(|| {
        format!("its rule has Path, but a route would also open the paths below {}", route.location())
    })
}

/// A route of `router`, and a rival of `other`. Both routers may be the same.
struct Pair<'a> {
    router: &'a Router,
    route: &'a Route,
    other: &'a Router,
    rival: &'a Route,
}

impl Pair<'_> {
    fn conflict(&self) -> Option<String> {
        let Self { route, rival, .. } = self;

        if is_in_wildcard(route.host.as_str(), rival.host.as_str()) {
            let is_alike = self.is_same_service() && !guards_more(rival, route);
            self.outranked("the exact name").filter(|_| !is_alike)
        } else if is_in_wildcard(rival.host.as_str(), route.host.as_str()) {
            self.unguarded_neighbours()
        } else if rival.host != route.host {
            None
        } else if rival.path == route.path {
            (rival != route || !self.is_same_service()).then(|| {
                format!("router {} also matches {}, with another result", self.other.name, route.location())
            })
        } else if route.path.starts_with(&rival.path) {
            self.outranked("the longer path")
        } else {
            self.unguarded_neighbours()
        }
    }

    fn outranked(&self, winner: &str) -> Option<String> {
        let name = &self.other.name;
        let reason = format!("router {name} may get its requests in Traefik, but among routes {winner} wins");
        if self.router.is_plain != self.other.is_plain {
            return Some(reason);
        }

        let is_outranked = !self.is_same_router() && self.other.priority >= self.router.priority;
        is_outranked
            .then(|| format!("{reason}: if that is right, give this router a higher priority than {name}"))
    }

    fn unguarded_neighbours(&self) -> Option<String> {
        let path = &self.rival.path;
        let is_below = !path.is_empty() && path.starts_with(&self.route.path);
        let has_neighbours = self
            .other
            .alternatives
            .iter()
            .any(|it| is_source(it, self.rival) && !it.is_exact && it.prefix.as_ref() == Some(path));
        let is_weaker =
            self.is_same_service() && !self.is_same_router() && guards_more(self.rival, self.route);

        (is_below && has_neighbours && is_weaker).then(|| {
            format!(
                "router {} also protects paths like {path}.php, but a route matches whole segments: \
                 if that is enough, write PathPrefix(`{path}/`)",
                self.other.name
            )
        })
    }

    fn is_same_service(&self) -> bool {
        self.router.service == self.other.service
    }

    fn is_same_router(&self) -> bool {
        self.is_same_service() && self.router.name == self.other.name
    }
}

fn is_source(alternative: &Alternative, route: &Route) -> bool {
    let path = alternative.prefix.as_deref().unwrap_or_default().trim_end_matches('/');
    alternative.host.as_deref() == Some(route.host.as_str()) && path == route.path
}

/// In Traefik, a wildcard may stand for several labels.
fn is_in_wildcard(name: &str, wildcard: &str) -> bool {
    name != wildcard && wildcard.strip_prefix('*').is_some_and(|domain| name.ends_with(domain))
}

fn guards_more(route: &Route, than: &Route) -> bool {
    route.is_protected() && route.access != than.access
}
