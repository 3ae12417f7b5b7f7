//! The properties of the proxy's own handling of paths and headers.
//!
//! An input is a request target, followed by one header a line. Parsing HTTP is hyper's job, and is left out.

use std::sync::LazyLock;

use fuzz_target::{Target, texts};
use http::header::{CONNECTION, CONTENT_LENGTH, COOKIE, HOST, TRANSFER_ENCODING};
use http::{HeaderMap, Request, Uri, Version};
use percent_encoding::percent_decode_str;
use proto::model::Route;
use proto::route::{ProxyCommand, RoutedService, Routing};

use super::client::Client;
use super::error_log::ErrorLog;
use super::headers;
use super::request::{Decision, decide};
use super::table::{Match, Table};

pub const TARGETS: &[Target] = &[
    Target { name: "proxy-requests", seeds, check },
    super::options::fuzzing::PATHS,
    super::escaping::fuzzing::STREAMS,
];

const STRANGER: &str = "192.0.2.1";
const LOAD_BALANCER: &str = "192.0.2.2";

/// The path and the options of each route, with the longest path first.
const ROUTES: [(&str, &str); 3] = [("/api/v2", ""), ("/api", ",strip-prefix"), ("", "")];

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let routes =
        ROUTES.map(|(path, options)| format!("web{path}:80,tls=none,trust={LOAD_BALANCER}{options}"));
    let routing = Some(Routing { routes: routes.into(), ..Routing::default() });
    let set = vec![RoutedService { routing, ..RoutedService::default() }];

    let table = Table::default();
    table.update(ProxyCommand { set, ..ProxyCommand::default() }, &ErrorLog::new().0);
    table
});

/// Several seeds are one edit away from a request that must be refused.
fn seeds() -> Vec<Vec<u8>> {
    texts(&[
        "/api?q=/../\nHost: web",
        "/apiary/.../.a\nHost: WEB.:80",
        "/api//%2e%2Ea/..a;/a..%5c\nHost: web",
        "/api/v2é\nHost: web\nCookie: a=1\nCookie: b=2",
        "http://web/api/v2/a\nHost: other\nContent-Length: 1\nExpect: 100-continue",
        "http://web#a",
        "http://web?a",
        "/\nHost: web\nTransfer-Encoding: chunked\nTE: gzip, trailers\nKeep-Alive: 5",
        "/\nHost: web\nConnection: hop, host, x-real-ip\nHop: 1\nUpgrade: h2c",
        "/\nHost: web\nX-Forwarded-For: a, b\nX-Forwarded-Proto: https\nX-Forwarded-Prefix: /a",
        "/api\nHost: web\nX_Real.IP: a\nX_Forwarded-Host: a\nForwarded: for=a\nProxy: a",
    ])
}

fn parse(input: &[u8]) -> Option<Request<()>> {
    let mut lines = input.split(|byte| *byte == b'\n');
    let mut request = Request::get(lines.next()?);
    for line in lines {
        let colon = line.iter().position(|byte| *byte == b':')?;
        request = request.header(&line[..colon], line[colon + 1..].trim_ascii());
    }
    request.body(()).ok()
}

fn check(input: &[u8]) -> Option<()> {
    let request = parse(input)?;
    for address in [STRANGER, LOAD_BALANCER] {
        for version in [Version::HTTP_11, Version::HTTP_2] {
            check_forwarded(&request, address, version)?;
        }
    }
    Some(())
}

fn check_forwarded(request: &Request<()>, address: &str, version: Version) -> Option<()> {
    let client = Client::new(address.parse().expect("this is an address"), false);
    let Decision::Forward(Match { target, .. }, authority) = decide(&TABLE, &client, request).ok()? else {
        panic!("these routes have neither a redirect nor a challenge");
    };
    let (mut head, ()) = request.clone().into_parts();
    headers::rewrite(&mut head, &client, &target.route, authority.clone(), version).ok()?;

    // The task sees only the host by which the request was routed.
    if version == Version::HTTP_2 {
        assert_eq!(head.uri.authority(), Some(&authority));
        assert!(!head.headers.contains_key(HOST));
    } else {
        assert_eq!(head.uri.authority(), None);
        assert_eq!(Vec::from_iter(head.headers.get_all(HOST)), [authority.as_str()]);
        assert!(head.headers.get_all(COOKIE).iter().count() <= 1);
    }

    check_path(request.uri(), &head.uri, &target.route);
    check_hop_by_hop(request.headers(), &head.headers);
    assert!(head.headers["x-forwarded-for"].as_bytes().ends_with(address.as_bytes()));
    if address == STRANGER {
        check_nothing_is_forged(&head.headers, authority.as_str(), &target.route);
    }
    Some(())
}

/// The longest prefix of whole segments wins, and no reading of the path leads out of it.
fn check_path(received: &Uri, sent: &Uri, route: &Route) {
    let directory = format!("{}/", received.path());
    let longest = ROUTES.iter().find(|(prefix, _)| directory.starts_with(&format!("{prefix}/")));
    assert_eq!(longest.map(|(prefix, _)| *prefix), Some(route.path.as_str()));

    assert!(sent.path_and_query().is_some_and(|target| target.as_str().starts_with('/')));
    assert_eq!(sent.query(), received.query());
    if route.strips_prefix {
        let rest = received.path()[route.path.len()..].trim_start_matches('/');
        assert_eq!(sent.path().strip_prefix('/'), Some(rest));
    } else {
        assert_eq!(sent.path(), received.path());
    }

    let lenient = percent_decode_str(sent.path()).decode_utf8_lossy().replace(['\\', ';'], "/") + "/";
    assert!(!lenient.contains("/../") && !lenient.contains("/./"), "{sent}");
}

/// The client decides nothing about the connection to the task, or about where a request ends on it.
fn check_hop_by_hop(received: &HeaderMap, sent: &HeaderMap) {
    for name in ["connection", "expect", "keep-alive", "proxy-authorization", "transfer-encoding", "upgrade"]
    {
        assert!(!sent.contains_key(name), "{name}");
    }
    assert!(sent.get_all("te").iter().all(|value| value == "trailers"));

    if received.contains_key(TRANSFER_ENCODING) {
        assert!(!sent.contains_key(CONTENT_LENGTH));
    }
    if received.get_all(CONNECTION).iter().any(|names| names.as_bytes().starts_with(b"hop,")) {
        assert!(!sent.contains_key("hop"));
    }
}

/// Reads the names as CGI does, for which underscores and dots are hyphens.
fn check_nothing_is_forged(sent: &HeaderMap, host: &str, route: &Route) {
    for (name, value) in sent {
        match name.as_str().replace(['_', '.'], "-").as_str() {
            "x-forwarded-for" | "x-real-ip" => assert_eq!(value, STRANGER),
            "x-forwarded-host" => assert_eq!(value, host),
            "x-forwarded-proto" => assert_eq!(value, "http"),
            "x-forwarded-prefix" => assert_eq!(value, route.path.as_str()),
            "forwarded" | "proxy" => panic!("{name} has reached the task"),
            other => assert!(!other.starts_with("x-forwarded-"), "{name} has reached the task"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }
}
