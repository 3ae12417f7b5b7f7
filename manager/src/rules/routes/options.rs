//! Judges the options of a route that depend on other routes, on other services or on the swarm's settings.
//!
//! A route is not refused for lacking something that a later step of the deploy may add. Until then it has a problem.

use proto::model::{HTTP_PORT, HTTPS_PORT, Route, ServiceId, ServiceSpec, Tls};
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::error::Error;
use crate::rules::condition::critical;
use crate::rules::validate::route_refusal;

/// Browsers give up after this many redirects.
const MAX_REDIRECTS: usize = 20;

/// The proxy decides on passthrough before it sees a path, so all routes of a host name must agree.
pub(super) fn check_passthrough(
    tables: &Tables,
    id: &ServiceId,
    spec: &ServiceSpec,
    route: &Route,
) -> Result<(), Error> {
    let own = spec.routes.iter().filter(|other| other.host == route.host);
    let foreign = tables.routes().by_host(&route.host).filter(|(service, _)| service.id != *id);
    let mut others = own.chain(foreign.map(|(_, other)| other));

    let is_passthrough = |route: &Route| route.tls == Tls::Passthrough;
    let Some(other) = others.find(|other| is_passthrough(other) != is_passthrough(route)) else {
        return Ok(());
    };
    let remedy =
        format!("tls=passthrough takes a whole host name: remove the route {} first", other.location());
    Err(route_refusal(route, remedy))
}

pub(crate) fn problems(tables: &Tables, route: &Route) -> impl Iterator<Item = Condition> + use<> {
    [
        unreachable_auth_service(tables, route),
        auth_through_route(tables, route),
        redirect_loop(tables, route),
        no_default_certificate(tables, route),
    ]
    .into_iter()
    .flatten()
}

/// The problems, as warnings for the user who has just stored the service.
pub(crate) fn warnings(tables: &Tables, spec: &ServiceSpec) -> Vec<String> {
    let mut warnings = Vec::new();
    for route in &spec.routes {
        for Condition { reason, remedy, .. } in problems(tables, route) {
            warnings.push(format!("route {}: {reason}. {}", route.location(), remedy.replace('`', "\"")));
        }
        warnings.extend(partly_moved_host(tables, route));
    }
    warnings
}

/// This is no problem, since the host name may never have had other paths.
fn partly_moved_host(tables: &Tables, route: &Route) -> Option<String> {
    let (service, rest) = tables.routes().find(route.host.as_str(), "/")?;
    if route.path.is_empty() || rest.tls != Tls::Passthrough {
        return None;
    }

    Some(format!(
        "route {}: the other paths of {} no longer reach {} over HTTPS, because tls=passthrough takes only whole \
         host names. Add routes for them too",
        route.location(),
        route.host,
        service.name()
    ))
}

fn unreachable_auth_service(tables: &Tables, route: &Route) -> Option<Condition> {
    let url = &route.access.forward_auth.as_ref()?.url;
    let name = url.service()?;

    let (reason, remedy) = match tables.services().by_name(name) {
        None => (
            format!("forward-auth names the service {name}, which does not exist"),
            "Use its full name from `swarmctl service ls`, or a name with a dot for a server outside".into(),
        ),
        Some(service) if service.spec.routes.is_empty() => (
            format!("the proxy cannot ask {name}, since it reaches only services with a route"),
            format!(
                "If it has no login page, give it a closed one: `swarmctl service update --route-add {}.internal:{},maintenance {name}`",
                name.replace('_', "-"),
                url.port
            ),
        ),
        Some(_) => return None,
    };
    Some(critical(ProblemCode::RouteNotServed, "no auth server", &reason, &remedy))
}

/// A route refuses the requests of `forward-auth` unless it trusts their sender.
fn auth_through_route(tables: &Tables, route: &Route) -> Option<Condition> {
    let url = &route.access.forward_auth.as_ref()?.url;
    if url.service().is_some() || !is_proxy_port(url.port) {
        return None;
    }

    let host = url.host.to_ascii_lowercase();
    let path = url.path.split('?').next()?;
    let (service, front) = tables.routes().find(&host, path)?;
    let is_forwarded = front.tls != Tls::Passthrough && front.redirect.is_none();
    if front.host.as_str() != host || !is_forwarded || !front.trusted.is_empty() {
        return None;
    }

    let reason = format!("forward-auth asks the route {}, which answers it with 403", front.location());
    let remedy =
        format!("Ask the service itself: begin the URL with http://{}:{}", service.name(), front.port);
    Some(critical(ProblemCode::RouteNotServed, "no auth server", &reason, &remedy))
}

/// Follows the redirects as a browser would, starting at the route's own location.
fn redirect_loop(tables: &Tables, route: &Route) -> Option<Condition> {
    let target = &route.redirect.as_ref()?.target;
    let mut current = route;
    let mut path = route.path.clone();
    let mut passed = Vec::new();

    while passed.len() < MAX_REDIRECTS {
        (current, path) = follow_redirect(tables, current, &path)?;
        if current.location() != route.location() {
            passed.push(current.location());
            continue;
        }

        let reason = format!("its redirect to {target} leads back to it");
        let remedy = if passed.is_empty() {
            "Add a route for the target".to_owned()
        } else {
            format!("Change this redirect, or the redirect of {}", passed.join(" or "))
        };
        return Some(critical(ProblemCode::RouteNotServed, "redirect loop", &reason, &remedy));
    }
    None
}

/// Returns the route and the path of the request that follows a request for `path`.
fn follow_redirect<'a>(tables: &'a Tables, route: &Route, path: &str) -> Option<(&'a Route, String)> {
    let target = &route.redirect.as_ref()?.target;
    let url = target.parse::<http::Uri>().ok().filter(|url| url.port_u16().is_none_or(is_proxy_port))?;
    let host = url.host().unwrap_or(route.host.as_str()).to_ascii_lowercase();
    let rest = path.strip_prefix(route.path.as_str())?;
    let path = format!("{}{rest}", url.path().trim_end_matches('/'));

    // A name that only a wildcard or the catch-all matches may point to other machines.
    let (_, next) = tables.routes().find(&host, &path)?;
    (next.host.as_str() == host).then_some((next, path))
}

const fn is_proxy_port(port: u16) -> bool {
    matches!(port, HTTP_PORT | HTTPS_PORT)
}

fn no_default_certificate(tables: &Tables, route: &Route) -> Option<Condition> {
    if route.tls != Tls::Default || tables.cluster()?.spec.proxy.default_certificate.is_some() {
        return None;
    }

    let remedy = "Choose one: `swarmctl swarm update --default-certificate secret:NAME`";
    Some(critical(
        ProblemCode::RouteNotServed,
        "no certificate",
        "the swarm has no default certificate",
        remedy,
    ))
}
