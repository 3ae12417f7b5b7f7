//! What the operator learns about requests and errors.

use std::net::Shutdown;

use proto::route::{RouteCounters, Routing};
use socket2::SockRef;
use tokio::net::TcpListener;

use super::setup::{Setup, assert_has, status, wait};
use super::tasks::{CRASHING, NOT_HTTP, REFUSING, WORKING};

#[tokio::test]
async fn a_request_is_logged_without_its_query() {
    let setup = Setup::new(",log").await;
    setup.ask("GET /page?token=hush", "").await;

    let entry = setup.access_entry().await;
    assert_eq!(entry["service"], "web");
    assert_eq!(entry["path"], "/page");
    assert_eq!(entry["status"], 200);
    assert_eq!(entry["task"], "0@127.0.0.1");
    assert!(!entry.to_string().contains("hush"), "{entry}");
}

#[tokio::test]
async fn the_task_and_cause_of_a_502_are_logged_but_hidden_from_the_client() {
    for (task, line, cause, error) in [
        (REFUSING, "GET /", "connect_refused", "Connection refused"),
        (CRASHING, "POST /", "send", "connection closed"),
        (NOT_HTTP, "GET /", "bad_response", "invalid HTTP"),
        (WORKING[0], "GET /switch", "bad_response", "did not offer"),
    ] {
        let setup = Setup::with_tasks(",log", &[task]).await;
        let answer = setup.ask(line, "").await;
        assert_eq!(status(&answer), "502");
        assert!(!answer.contains(task) && !answer.contains(error), "{answer}");

        let entry = setup.access_entry().await;
        assert_eq!(entry["failed_task"], format!("0@{task}"));
        assert_eq!(entry["cause"], cause);
        assert_has(&entry["error"].to_string(), error);

        let logged = setup.next_error_line().await;
        assert_has(&logged, &format!("{cause} (1 so far): task 0@{task} of web at {task}:"));
        assert_has(&logged, error);
    }
}

fn counters(setup: &Setup) -> RouteCounters {
    setup.server.shared.table.traffic().remove(0).routes.remove(0)
}

#[tokio::test]
async fn each_server_error_is_logged_with_its_cause_even_without_the_option() {
    for (options, task, line, code, cause) in [
        ("", Some(WORKING[0]), "GET /fail", 500, "application"),
        ("", Some(REFUSING), "GET /", 502, "connect_refused"),
        ("", None, "GET /", 503, "no_task"),
        (",basic-auth=secret:gone", None, "GET /", 503, "auth"),
        (",timeout=1s", Some(WORKING[0]), "GET /never", 504, "timeout"),
    ] {
        let setup = Setup::with_tasks(options, task.as_slice()).await;
        setup.ask(line, "").await;

        let entry = setup.access_entry().await;
        assert_eq!(entry["status"], code);
        assert_eq!(entry["cause"], cause);
        assert_eq!(entry["failed_task"].as_str(), task.map(|task| format!("0@{task}")).as_deref());
        assert_eq!(counters(&setup).last_cause, cause);
    }
}

#[tokio::test]
async fn a_missing_certificate_is_a_cause() {
    let setup = Setup::new("").await;
    setup.update(Routing { routes: vec!["web:80".into()], ..setup.routing("web", "") }, &[]);

    assert_eq!(status(&setup.ask("GET /", "").await), "503");
    assert_eq!(setup.access_entry().await["cause"], "certificate");
}

#[tokio::test]
async fn refusals_and_maintenance_are_counted_but_are_neither_load_nor_errors() {
    let setup = Setup::new("").await;
    for (options, line) in
        [("", "GET /"), (",allow=192.0.2.1", "GET /"), (",maintenance", "GET /"), ("", "GET /fail")]
    {
        setup.route("web", options, &WORKING[..1]);
        setup.ask(line, "").await;
    }

    let counted = counters(&setup);
    assert_eq!(counted.responses, [0, 1, 0, 1, 2]);
    assert_eq!(counted.latencies.iter().sum::<u64>(), 4);
    assert_eq!(counted.forwarded, 2);
    assert_eq!(counted.errors, 1);
    assert_eq!(setup.access_entry().await["path"], "/fail");
}

#[tokio::test]
async fn a_broken_upload_is_not_blamed_on_the_task() {
    let setup = Setup::new("").await;
    let answer = setup.ask("POST /never", "Transfer-Encoding: chunked\n\n1\nx\nno size").await;

    assert_eq!(status(&answer), "400");
    assert_eq!(counters(&setup).errors, 0);
    assert_eq!(setup.errors("send"), 0);
}

#[tokio::test]
async fn an_abandoned_request_is_counted_and_logged() {
    let setup = Setup::new(",log").await;
    let client = setup.open("GET /never HTTP/1.1\nHost: web\n\n").await;
    wait("the request", || (counters(&setup).forwarded == 1).then_some(())).await;
    drop(client);

    assert_eq!(setup.access_entry().await["status"], 499);
    assert_eq!(counters(&setup).responses, [0, 0, 0, 1, 0]);
}

#[tokio::test]
async fn an_error_is_counted_even_if_a_retry_succeeds() {
    let setup = Setup::with_tasks(",log", &[REFUSING, WORKING[0]]).await;

    assert_eq!(status(&setup.ask("GET /", "").await), "200");
    assert_eq!(setup.errors("connect_refused"), 1);
    assert_eq!(setup.access_entry().await.get("cause"), None);
}

#[tokio::test]
async fn a_failed_accept_is_logged() {
    let setup = Setup::new("").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    SockRef::from(&listener).shutdown(Shutdown::Both).unwrap();
    setup.server.listen(listener, false);

    assert_has(&setup.next_error_line().await, "HTTP port: cannot accept a connection: Invalid argument");
}

#[tokio::test]
async fn a_request_that_cannot_be_read_is_in_the_error_log() {
    let setup = Setup::new("").await;
    assert_eq!(status(&setup.ask("GET /", &"Many: x\n".repeat(101)).await), "431");
    assert_has(&setup.next_error_line().await, "bad_request (1 so far): client 127.0.0.1");
}
