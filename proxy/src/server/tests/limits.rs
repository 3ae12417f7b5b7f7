//! Requests that are ambiguous, too large, too slow or too many.

use tokio::io::AsyncWriteExt;

use super::scripted::{GET, ScriptedTask, answer, read_head};
use super::setup::{Setup, assert_has, read_until, status, until_closed};

#[tokio::test]
async fn ambiguous_and_huge_requests_reach_no_task() {
    let setup = Setup::new("").await;
    for (line, headers, expected) in [
        ("POST /", "Content-Length: 1\nContent-Length: 2\n", "400"),
        ("POST /", "Transfer-Encoding: gzip, chunked\n", "400"),
        ("POST /", "Transfer-Encoding : chunked\n", "400"),
        ("GET /", "Host: other\n", "400"),
        ("GET /a/%2E%2e/b", "", "400"),
        ("GET /a/..;/b", "", "400"),
        ("CONNECT web:22", "", "400"),
        ("GET /", &format!("Big: {}\n", "x".repeat(66_000)), "431"),
        ("GET /", &"Many: x\n".repeat(101), "431"),
    ] {
        assert_eq!(status(&setup.ask(line, headers).await), expected, "{line} {headers:.60}");
    }
    for lengths in
        ["Content-Length: 40\nTransfer-Encoding: chunked", "Transfer-Encoding: chunked\nContent-Length: 40"]
    {
        let smuggled = "GET /smuggled HTTP/1.0\nHost: web\n\n";
        let answer = setup.raw(&format!("POST / HTTP/1.1\nHost: web\n{lengths}\n\n0\n\n{smuggled}")).await;
        assert!(!answer.contains("/smuggled") && !answer.contains("content-length: 40"), "{answer}");
    }
}

#[tokio::test]
async fn a_flood_of_reset_streams_closes_the_connection() {
    let setup = Setup::new("").await;
    let frame = |kind: u8, flags: u8, id: u32, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags], &id.to_be_bytes()[..], payload].concat()
    };
    let mut stream = setup.open("PRI * HTTP/2.0\n\nSM\n\n\0\0\0\x04\0\0\0\0\0").await;
    stream.set_nodelay(true).unwrap();
    // Each stream waits for the answer to a ping. That is too slow for the limit of the library.
    for id in (1..4000).step_by(2) {
        let request =
            [frame(1, 5, id, b"\x82\x86\x04\x06/never\x01\x03web"), frame(6, 0, 0, b"pingpong")].concat();
        stream.write_all(&request).await.unwrap();
        if read_until(&mut stream, "pingpong").await.contains("\0\0\x08\x07\0") {
            until_closed(stream).await;
            return assert_has(&setup.ask("GET /", "").await, "200 OK");
        }
        stream.write_all(&frame(3, 0, id, &[0, 0, 0, 8])).await.unwrap();
    }
    panic!("no GOAWAY has come");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_never_finishes_its_head_is_cut_off() {
    let setup = Setup::new("").await;
    assert_eq!(setup.raw("GET / HTTP/1.1\nHost: w").await, "");
}

#[tokio::test]
async fn a_timeout_blames_the_side_that_stalled() {
    let setup = Setup::new(",timeout=1s").await;
    let (slow_body, slow_task) =
        tokio::join!(setup.ask("POST /", "Content-Length: 5\n"), setup.ask("GET /never", ""));

    assert_eq!(status(&slow_body), "408");
    assert_eq!(status(&slow_task), "504");
    assert_eq!(setup.retries(), 0);
}

#[tokio::test]
async fn a_response_that_stalls_is_cut_off() {
    let setup = Setup::new(",idle-timeout=1s").await;
    let answer = setup.ask("POST /", "Transfer-Encoding: chunked\n\n1\nx").await;
    assert!(answer.ends_with("x\r\n"), "{answer}");
}

#[tokio::test]
async fn a_response_may_have_500_headers() {
    for (cookies, expected) in [(500, "204"), (501, "502")] {
        let (setup, task) = ScriptedTask::behind_proxy("").await;
        let mut client = setup.open(GET).await;

        let response = format!("HTTP/1.1 204 No Content\n{}\n", "Set-Cookie: a=1\n".repeat(cookies));
        answer(&mut task.accept().await, &response).await;
        assert_eq!(status(&read_head(&mut client).await), expected);
    }
}

#[tokio::test]
async fn a_response_over_http2_may_have_a_large_head() {
    let setup = Setup::new(",h2c").await;
    // The task repeats the request's headers, and spells each of these bytes with four.
    let answer = setup.ask("GET /", &format!("Large: {}\n", "é".repeat(4000))).await;

    assert_eq!(status(&answer), "200");
    assert!(answer.len() > 32_000);
}
