//! Which requests are sent again, where, and how often.

use proto::route::Routing;

use super::setup::{Setup, assert_has, status, wait};
use super::tasks::{CRASHING, REFUSING, WORKING};

const BUFFERED: &str = "Content-Length: 9\n\npayload";
const STREAMED: &str = "Transfer-Encoding: chunked\n\n7\npayload\n0\n";

#[tokio::test]
async fn a_request_that_was_not_sent_always_goes_to_another_task() {
    for body in [BUFFERED, STREAMED] {
        let setup = Setup::with_tasks("", &[REFUSING, WORKING[0]]).await;

        assert_has(&setup.ask("POST /", body).await, "payload");
        assert_eq!(setup.retries(), 1);
    }
}

#[tokio::test]
async fn a_delivered_request_is_repeated_only_if_it_is_idempotent_and_buffered() {
    for (line, body, expected) in [
        ("PUT /", BUFFERED, "payload"),
        ("PUT /", STREAMED, "502 Bad Gateway"),
        ("POST /", BUFFERED, "502 Bad Gateway"),
    ] {
        let setup = Setup::with_tasks("", &[CRASHING, WORKING[0]]).await;
        assert_has(&setup.ask(line, body).await, expected);
    }
}

#[tokio::test]
async fn a_request_crashes_at_most_three_tasks() {
    let setup = Setup::with_tasks("", &WORKING).await;
    for task in WORKING {
        assert_has(&setup.ask("GET /", "").await, &format!("Seen: {task}"));
    }

    assert_eq!(status(&setup.ask("GET /crash", "").await), "502");
    assert_eq!(setup.errors("send"), 3);
}

#[tokio::test]
async fn tasks_that_have_never_answered_do_not_count_as_crashed() {
    let setup = Setup::with_tasks("", &[CRASHING, CRASHING, CRASHING, WORKING[0]]).await;

    assert_eq!(status(&setup.ask("GET /", "").await), "200");
    assert_eq!(setup.retries(), 3);
}

#[tokio::test]
async fn a_task_gets_a_second_attempt_only_after_a_pooled_connection_broke() {
    let setup = Setup::new("").await;
    setup.ask("GET /crash", "").await;
    assert_eq!(setup.errors("send"), 1);

    let setup = Setup::new("").await;
    setup.ask("GET /", "").await;
    setup.ask("GET /crash", "").await;
    assert_eq!(setup.errors("send"), 2);
}

#[tokio::test]
async fn a_request_waits_while_the_only_task_is_replaced() {
    let setup = Setup::new("").await;
    setup.route("web", "", &[REFUSING]);

    let replace = async {
        wait("a second attempt", || (setup.retries() > 1).then_some(())).await;
        setup.route("web", "", &[WORKING[1]]);
    };
    let (answer, ()) = tokio::join!(setup.ask("POST /", BUFFERED), replace);

    assert_has(&answer, "Seen: 127.0.0.2");
}

#[tokio::test]
async fn no_request_waits_for_a_service_that_is_scaled_to_zero() {
    let setup = Setup::new("").await;
    // A request that waited for a replacement would end in this timeout.
    setup.update(Routing { wants_tasks: false, ..setup.routing("web", ",timeout=10s") }, &[]);

    assert_has(&setup.ask("GET /", "").await, "The service has no ready task");
}
