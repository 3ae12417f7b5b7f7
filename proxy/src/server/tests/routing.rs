//! Which task gets a request.

use proto::route::Routing;

use super::setup::{Setup, assert_has};
use super::tasks::WORKING;

#[tokio::test]
async fn the_most_specific_route_wins() {
    let setup = Setup::new("").await;
    for location in ["*.a.test", "x.a.test/api", "x.a.test/api/v2"] {
        setup.route(location, "", &[]);
    }
    for (host, path, expected) in [
        ("x.a.test", "/api", Some("x.a.test/api")),
        ("x.a.test", "/api/v2/long/path", Some("x.a.test/api/v2")),
        ("x.a.test", "/api/v2é", Some("x.a.test/api")),
        ("x.a.test", "/apiary", Some("*.a.test")),
        ("y.x.a.test", "/", None),
        ("a.test", "/", None),
    ] {
        let found = setup.server.shared.table.find(host, path, &http::HeaderMap::new());
        assert_eq!(found.map(|it| it.target.route.location()).as_deref(), expected, "{host}{path}");
    }
    assert_has(
        &setup.raw("GET / HTTP/1.0\nHost: Y.A.Test.:80\n\n").await,
        "503 Service Unavailable\nThe service has no ready task",
    );
    setup.route("web/api", ",strip-prefix", &WORKING);
    assert_has(&setup.ask("GET /api?q=1", "").await, " /?q=1 ");
}

#[tokio::test]
async fn a_session_stays_with_its_task_until_that_is_replaced() {
    let setup = Setup::new("").await;
    setup.route("web", ",sticky", &WORKING);
    let first = setup.ask("GET /", "").await;
    let cookie = format!("{}\n", first.split("Set-").nth(1).unwrap().split(';').next().unwrap());
    for _ in 0..3 {
        assert_has(&setup.ask("GET /", &cookie).await, "Seen: 127.0.0.1");
    }
    setup.route("web", ",sticky", &WORKING[1..]);
    assert_has(&setup.ask("GET /", &cookie).await, "Set-Cookie");
}

#[tokio::test]
async fn an_unknown_host_is_not_found() {
    let setup = Setup::new("").await;
    assert_has(&setup.raw("GET / HTTP/1.0\nHost: other\n\n").await, "404 Not Found");
}

#[tokio::test]
async fn the_catch_all_takes_what_no_other_route_matches() {
    let setup = Setup::new("").await;
    setup.route("*.a.test/api", "", &[WORKING[1]]);
    setup.route("*", "", &[WORKING[2]]);

    for (url, task) in [("web/", 0), ("x.a.test/api", 1), ("x.a.test/", 2), ("other/", 2), ("[::1]/", 2)] {
        let answer = setup.raw(&format!("GET http://{url} HTTP/1.0\n\n")).await;
        assert_has(&answer, &format!("Seen: {}", WORKING[task]));
    }
}

#[tokio::test]
async fn a_route_with_an_unknown_protection_leaves_no_request_to_other_routes() {
    let setup = Setup::new("").await;
    setup.route("*", "", &WORKING);

    let routes = setup.routing("web/admin", "").read_routes(|error| panic!("{error}"));
    let mut routing = Routing { service_name: "admin".into(), ..Routing::of(&routes) };
    routing.route_specs[0].required_options.push("client-certificate".into());
    setup.update(routing, &WORKING);

    assert_has(&setup.ask("GET /", "").await, "200 OK");
    for path in ["/admin", "/admin/x", "//admin", "/%61dmin"] {
        let answer = setup.ask(&format!("GET {path}"), "").await;
        assert!(answer.starts_with("HTTP/1.1 503") || answer.starts_with("HTTP/1.1 400"), "{path}: {answer}");
    }
}
