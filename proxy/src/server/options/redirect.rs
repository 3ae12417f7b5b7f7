//! Computes the destination of a route's redirect.
//!
//! Invariant: no request chooses the destination's host.

use http::{Response, StatusCode, Uri};
use proto::model::Redirect;

use super::spelling::is_below;
use crate::server::body::Content;
use crate::server::refusal::Refusal;
use crate::server::reply;

pub fn answer(redirect: &Redirect, prefix: &str, requested: &Uri) -> Result<Response<Content>, Refusal> {
    if is_loop(&redirect.target, prefix, requested.path()) {
        return Err(Refusal::NoRoute);
    }

    let status = StatusCode::from_u16(redirect.status).expect("a route has a valid status");
    reply::redirect(status, location(&redirect.target, prefix, requested))
}

/// Replaces the route's `prefix` with `target`, and keeps the rest of the path and the query.
pub fn location(target: &str, prefix: &str, requested: &Uri) -> String {
    let rest = requested.path().strip_prefix(prefix).unwrap_or_default();
    let is_route_itself = rest.is_empty() || requested.path() == "/";

    let mut location = if is_route_itself {
        target.to_owned()
    } else {
        // Browsers read `//other.example` and `/\other.example` as another host.
        format!("{}/{}", target.trim_end_matches('/'), rest.trim_start_matches(['/', '\\']))
    };

    if let Some(query) = requested.query() {
        location.extend(["?", query]);
    }
    location
}

/// Returns whether the request has already followed the redirect, and no other route serves the destination.
fn is_loop(target: &str, prefix: &str, path: &str) -> bool {
    let destination = target.trim_end_matches('/');
    is_below(destination, prefix) && is_below(path, destination)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_into_its_own_route_happens_once() {
        assert!(!is_loop("/app/", "", "/"));
        assert!(is_loop("/app/", "", "/app/"));
        assert!(!is_loop("/", "/old", "/old/page"));
        assert!(!is_loop("https://a.test", "", "/"));
    }

    #[test]
    fn the_rest_of_the_path_and_the_query_are_kept() {
        for (target, prefix, requested, expected) in [
            ("https://a.test", "", "/x/y%2F?q=1", "https://a.test/x/y%2F?q=1"),
            ("https://a.test/page.html", "", "/", "https://a.test/page.html"),
            ("/new", "/old", "/old?q", "/new?q"),
            ("/new", "/old", "/old/", "/new/"),
            ("/dav/", "/old", "/old", "/dav/"),
            ("/dav/", "/old", "/old/x", "/dav/x"),
            ("/", "/old", "/old//other.test", "/other.test"),
            ("/", "/old", "/old/\\other.test", "/other.test"),
        ] {
            assert_eq!(location(target, prefix, &requested.parse().unwrap()), expected);
        }
    }
}
