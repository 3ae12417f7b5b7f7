//! HTTPS to tasks.

use proto::model::DataKind;
use proto::route::RouteFile;

use super::certificates::Certificate;
use super::scripted::{LOOPBACK, ScriptedTask};
use super::setup::{Setup, assert_has, status};
use super::tasks::serve_echo;

/// Routes each location, with its options, to one task that has a certificate for `a.shop.test`. The task echoes,
/// and calls itself by the name that the proxy has asked for.
async fn with_routes(routes: &[(&str, &str)]) -> Setup {
    let setup = Setup::new("").await;
    let task = ScriptedTask::new().await;
    let certificate = Certificate::new("a.shop.test");

    let mut routing = task.routing("shop", "");
    let route = |(location, options): &(&str, &str)| format!("{location}:{},tls=none,{options}", task.port());
    routing.routes = routes.iter().map(route).collect();
    routing.files = vec![
        RouteFile::new(DataKind::Config, "ca", certificate.root.clone()),
        RouteFile::new(DataKind::Config, "other-ca", Certificate::new("a.shop.test").root),
    ];
    setup.update(routing, LOOPBACK);

    tokio::spawn(async move {
        loop {
            if let Ok(stream) = certificate.acceptor().accept(task.accept().await).await {
                let name = stream.get_ref().1.server_name().unwrap().to_owned();
                tokio::spawn(serve_echo(name, stream));
            }
        }
    });
    setup
}

async fn get(setup: &Setup, host: &str, path: &str) -> String {
    setup.raw(&format!("GET {path} HTTP/1.0\nHost: {host}\n\n")).await
}

#[tokio::test]
async fn a_task_is_asked_for_the_host_or_the_given_name() {
    for (options, host, expected) in [
        ("task-tls=config:ca", "A.shop.test.:80", "Seen: a.shop.test / HTTP/1.1"),
        ("task-tls=config:ca,h2c", "a.shop.test", "https://a.shop.test/ HTTP/2.0"),
        ("task-tls=config:ca,task-tls-name=a.shop.test", "b.shop.test", "Seen: a.shop.test"),
        ("task-tls=insecure", "b.shop.test", "Seen: b.shop.test"),
    ] {
        let setup = with_routes(&[("*.shop.test", options)]).await;
        assert_has(&get(&setup, host, "/").await, expected);
    }
}

#[tokio::test]
async fn a_task_that_cannot_be_verified_gets_no_request() {
    for options in ["task-tls", "task-tls=config:other-ca", "task-tls=config:missing"] {
        let setup = with_routes(&[("a.shop.test", options)]).await;

        assert_eq!(status(&get(&setup, "a.shop.test", "/").await), "502", "{options}");
        assert_eq!(setup.errors("task_tls"), 1);
    }
}

#[tokio::test]
async fn no_connection_is_reused_for_another_name_or_a_stricter_route() {
    let setup =
        with_routes(&[("*.shop.test", "task-tls=config:ca"), ("*.shop.test/lax", "task-tls=insecure")]).await;
    assert_eq!(status(&get(&setup, "a.shop.test", "/").await), "200");
    assert_eq!(status(&get(&setup, "b.shop.test", "/lax").await), "200");

    assert_eq!(status(&get(&setup, "b.shop.test", "/").await), "502");
    assert_has(&setup.next_error_line().await, "not valid for name");
}
