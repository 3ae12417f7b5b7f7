//! Writes routes for proxies of any release, and reads them in this one. See `docs/internals/routes.md`.
//!
//! Invariant: a proxy that cannot follow a route closes it. It neither serves the route without an option, nor
//! leaves its requests to another route.

use crate::convert::Error;
use crate::field::Expected;
use crate::model::{DataKind, Maintenance, Route, Tls};
use crate::route::{RouteFile, Routing};
use crate::wire::RouteSpec;

impl Routing {
    /// The message for all routes of one service.
    pub fn of(routes: &[Route]) -> Self {
        let spec = |route: &Route| RouteSpec {
            required_options: route.required_options().into_iter().map(Into::into).collect(),
            ..RouteSpec::from(route)
        };
        Self {
            route_specs: routes.iter().map(spec).collect(),
            routes: basic_texts(routes),
            ..Self::default()
        }
    }

    /// Reads each route by itself. An unreadable one is reported, and comes back closed.
    pub fn read_routes(&self, mut report: impl FnMut(Error)) -> Vec<Route> {
        let mut or_closed = |route: Result<Route, Error>, location: &str| {
            route.map_err(&mut report).ok().or_else(|| closed(location))
        };

        if self.route_specs.is_empty() {
            let parse =
                |text: &str| text.parse::<Route>().map_err(|Expected(what)| Error::invalid("", text, what));
            return self.routes.iter().filter_map(|text| or_closed(parse(text), text)).collect();
        }

        let read =
            |spec: &RouteSpec| or_closed(spec.clone().try_into(), &format!("{}{}", spec.host, spec.path));
        self.route_specs.iter().filter_map(read).collect()
    }

    /// The content of a secret or config that one of the routes names.
    pub fn file(&self, kind: DataKind, name: &str) -> Option<&[u8]> {
        let is_secret = kind == DataKind::Secret;
        let file = self.files.iter().find(|file| file.is_secret == is_secret && file.name == name)?;
        Some(&file.data)
    }
}

impl RouteFile {
    pub fn new(kind: DataKind, name: &str, data: impl Into<Vec<u8>>) -> Self {
        Self { name: name.into(), is_secret: kind == DataKind::Secret, data: data.into() }
    }
}

/// A route in maintenance for all clients. If even the path is unreadable, it closes the readable part.
fn closed(text: &str) -> Option<Route> {
    let location = text.split([':', ',']).next()?;
    let (host, path) = location.split_at(location.find('/').unwrap_or(location.len()));

    let mut paths = std::iter::successors(Some(path), |path| Some(path.rsplit_once('/')?.0));
    let route = paths.find_map(|path| Route::new(host, path, 0).ok())?;
    Some(Route { maintenance: Some(Maintenance::default()), ..route })
}

/// The routes for release 0.3. It skips a text that it cannot read, so a closed route leads to an unused port.
fn basic_texts(routes: &[Route]) -> Vec<String> {
    let routes = Vec::from_iter(routes.iter().map(without_optional));
    let unknown = Vec::from_iter(routes.iter().filter(|route| !route.is_basic()));
    let unused_port =
        (1..u16::MAX).find(|port| routes.iter().all(|route| route.port != *port)).unwrap_or(u16::MAX);

    let text = |route: &Route| {
        // That release would let `//admin` reach the same tasks through the route for `/`.
        if !unknown.iter().any(|other| other.host.overlaps(&route.host)) {
            return route.to_string();
        }
        let tls = if route.tls == Tls::None { Tls::None } else { Tls::Internal };
        format!("{}:{unused_port},tls={tls}", route.location())
    };
    routes.iter().filter(|route| !route.host.is_catch_all()).map(text).collect()
}

/// A proxy may ignore compression, and where its certificate comes from.
fn without_optional(route: &Route) -> Route {
    let tls = if route.tls == Tls::AcmeDns { Tls::Internal } else { route.tls.clone() };
    Route { tls, compresses: false, ..route.clone() }
}
