//! Uploads with `Expect: 100-continue`.

use super::scripted::{NO_CONTENT, ScriptedTask, answer, read_head, send};
use super::setup::{Setup, assert_has, read_until, status};

const UPLOAD: &str = "PUT / HTTP/1.1\nHost: web\nExpect: 100-Continue\nContent-Length: 4\n\n";

#[tokio::test]
async fn a_task_can_refuse_an_upload_before_it_begins() {
    let (setup, task) = ScriptedTask::behind_proxy("").await;
    let mut client = setup.open(UPLOAD).await;
    let mut server = task.accept().await;

    let request = answer(&mut server, "HTTP/1.1 401 Unauthorized\nContent-Length: 0\n\n").await;
    assert_has(&request, "Expect: 100-continue");

    let response = read_head(&mut client).await;
    assert_eq!(status(&response), "401");
    assert_has(&response, "Connection: close");
}

#[tokio::test]
async fn an_upload_begins_if_the_task_agrees_or_stays_silent() {
    for interim in ["HTTP/1.1 100 Continue\n\n", ""] {
        let (setup, task) = ScriptedTask::behind_proxy("").await;
        let mut client = setup.open(UPLOAD).await;
        let mut server = task.accept().await;

        answer(&mut server, interim).await;
        assert_eq!(status(&read_head(&mut client).await), "100");

        send(&mut client, "body").await;
        read_until(&mut server, "body").await;
        send(&mut server, NO_CONTENT).await;

        let response = read_head(&mut client).await;
        assert!(status(&response) == "204" && !response.contains("close"), "{response}");
    }
}

#[tokio::test]
async fn the_proxy_agrees_for_a_task_that_speaks_http2() {
    let setup = Setup::new(",h2c").await;
    assert_eq!(status(&read_head(&mut setup.open(UPLOAD).await).await), "100");
}
