//! Keeps a browser within a route whose tasks know nothing of its path, because of `strip-prefix`.

use http::header::{ACCEPT, LOCATION};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Method};
use proto::model::Route;

use crate::server::fields::items;
use crate::server::headers::host_name;
use crate::server::table::Table;

/// Relative links need the slash after the route's path. Only browsers are sent there, since scripts may not follow.
pub fn with_slash(route: &Route, head: &Parts) -> Option<String> {
    let is_bare_path = route.strips_prefix && head.uri.path() == route.path;
    let wants_page = || items(&head.headers, &ACCEPT, b',').any(|kind| kind.starts_with(b"text/html"));
    if !(is_bare_path && matches!(head.method, Method::GET | Method::HEAD) && wants_page()) {
        return None;
    }

    Some(match head.uri.query() {
        Some(query) => format!("{}/?{query}", route.path),
        None => format!("{}/", route.path),
    })
}

/// Puts the prefix back into a redirect. One that a route of the host serves is taken to be meant as it is.
pub fn restore(table: &Table, route: &Route, authority: &Authority, response: &mut HeaderMap) {
    let Some(location) = response.get(LOCATION).and_then(|value| str::from_utf8(value.as_bytes()).ok())
    else {
        return;
    };
    let Some((origin, rest)) = split_on_host(location, authority) else { return };

    let path = rest.split(['?', '#']).next().unwrap_or_default();
    let found = table.find(&host_name(authority), path, &HeaderMap::new());
    if found.is_none_or(|found| found.target.route.host != route.host) {
        let restored = format!("{origin}{}{rest}", route.path);
        response.insert(LOCATION, HeaderValue::try_from(restored).expect("all parts are valid in a header"));
    }
}

/// Splits a URL before its path. Returns `None` for another host, and for a relative path, which needs no help.
fn split_on_host<'a>(location: &'a str, authority: &Authority) -> Option<(&'a str, &'a str)> {
    let scheme = ["https://", "http://", "//"].into_iter().find(|scheme| location.starts_with(scheme));
    let Some(scheme) = scheme else { return location.starts_with('/').then_some(("", location)) };

    let rest = &location[scheme.len()..];
    let host = &rest[..rest.find(['/', '?', '#']).unwrap_or(rest.len())];
    host.eq_ignore_ascii_case(authority.as_str()).then(|| location.split_at(scheme.len() + host.len()))
}
