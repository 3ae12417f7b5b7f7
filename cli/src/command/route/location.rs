//! Reads the argument that names a route, and explains one that names none.

use proto::model::{HostName, Route};
use proto::stats::RouteSummary;

/// Also takes a URL.
pub(super) fn parse(text: &str) -> Result<String, String> {
    let url = text.split(['?', '#']).next().unwrap_or(text);
    let location = url.split_once("://").map_or(url, |(_, location)| location);
    Route::parse_location(location).map_err(|expected| expected.to_string())
}

pub(super) fn not_found(location: &str, routes: &[RouteSummary]) -> String {
    match covering(location, routes) {
        Some(route) => format!("no such route: {location}; use {route:?}, the route that covers this URL"),
        None => format!("no such route: {location}; \"swarmctl route ls\" lists them"),
    }
}

fn covering<'a>(location: &str, routes: &'a [RouteSummary]) -> Option<&'a str> {
    let (host, path) = location.split_once('/').unwrap_or((location, ""));

    HostName::candidates(host).find_map(|host| {
        let wanted = format!("{host}/{path}/");
        let locations = routes.iter().map(RouteSummary::location);
        locations.filter(|route| wanted.starts_with(&format!("{route}/"))).max_by_key(|route| route.len())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_leads_to_the_route_that_serves_it() {
        let routes = ["https://r.test", "https://r.test/api", "http://*.r.test"]
            .map(|url| RouteSummary { url: url.into(), ..RouteSummary::default() });

        for (url, expected) in [
            ("https://R.test/x?next=https://a#b", Some("r.test")),
            ("r.test/api/v1", Some("r.test/api")),
            ("r.test/apiary", Some("r.test")),
            ("http://a.r.test:8080", Some("*.r.test")),
            ("r.tester", None),
        ] {
            assert_eq!(covering(&parse(url).unwrap(), &routes), expected, "{url}");
        }
    }
}
