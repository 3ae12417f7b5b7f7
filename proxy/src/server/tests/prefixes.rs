//! Browsers on a route with `strip-prefix`.

use super::scripted::{LOOPBACK, ScriptedTask, answer};
use super::setup::{Setup, assert_has, status};
use super::tasks::WORKING;

#[tokio::test]
async fn only_a_browser_is_sent_to_the_path_with_a_slash() {
    let setup = Setup::new("").await;
    setup.route("web/app", ",strip-prefix", &WORKING);
    let browser = "Accept: text/html,*/*;q=0.8\n";

    assert_has(&setup.ask("GET /app?q=1", browser).await, "Location: /app/?q=1\r\n");
    for (line, headers) in [("GET /app/", browser), ("POST /app", browser), ("GET /app", "Accept: */*\n")] {
        assert_eq!(status(&setup.ask(line, headers).await), "200", "{line} {headers}");
    }
}

#[tokio::test]
async fn a_redirect_that_no_route_of_the_host_serves_gets_the_prefix() {
    let setup = Setup::new("").await;
    let task = ScriptedTask::new().await;
    setup.update(task.routing("tools/prom", ",tls=none,strip-prefix"), LOOPBACK);
    setup.route("tools/login", "", &WORKING);
    setup.route("*", "", &WORKING);

    for (sent, expected) in [
        ("/graph?q=/", "/prom/graph?q=/"),
        ("/prometheus", "/prom/prometheus"),
        ("http://Tools/", "http://Tools/prom/"),
        ("/prom/graph", "/prom/graph"),
        ("/login?next=1", "/login?next=1"),
        ("graph", "graph"),
        ("//tools.test/graph", "//tools.test/graph"),
    ] {
        let redirect =
            format!("HTTP/1.1 302 Found\nLocation: {sent}\nConnection: close\nContent-Length: 0\n\n");
        let answering = async { answer(&mut task.accept().await, &redirect).await };

        let (response, _) = tokio::join!(setup.raw("GET /prom/ HTTP/1.0\nHost: tools\n\n"), answering);
        assert_has(&response, &format!("Location: {expected}\r\n"));
    }
}
