//! Compressed responses, as another implementation of gzip decodes them.

use std::io::Write as _;

use flate2::write::GzDecoder;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use ring::digest::{SHA256, digest};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::scripted::{ScriptedTask, answer, send};
use super::setup::{Setup, assert_has};

const HTML: &str = "200 OK\nContent-Type: text/html";

/// Returns the response, and the connection on which the task is to send the body.
async fn begin(accepted: &str, head: &str) -> (Response<Incoming>, TcpStream) {
    let (setup, task) = ScriptedTask::behind_proxy(",compress").await;
    let answering = async {
        let mut stream = task.accept().await;
        answer(&mut stream, &format!("HTTP/1.1 {head}\n\n")).await;
        stream
    };
    tokio::join!(get(&setup, accepted), answering)
}

async fn get(setup: &Setup, accepted: &str) -> Response<Incoming> {
    setup.ask_http2(Request::get("http://web/").header("accept-encoding", accepted)).await
}

#[tokio::test]
async fn text_and_noise_arrive_whole() {
    let text = b"<p>hello</p>".repeat(1000);
    let noise =
        Vec::from_iter((0..8000_u32).flat_map(|n| digest(&SHA256, &n.to_be_bytes()).as_ref().to_vec()));

    for (page, max_bytes) in [(&text, 500), (&noise, 260_000), (&text, 500)] {
        let head = format!("{HTML}\nETag: \"1\"\nAccept-Ranges: bytes\nContent-Length: {}", page.len());
        let (response, mut task) = begin("br, gzip", &head).await;

        let headers = response.headers();
        assert_eq!(headers["content-encoding"], "gzip");
        assert_eq!(headers["etag"], "\"1-swarm-gzip\"");
        assert!(!headers.contains_key("accept-ranges"));

        let (_, body) = tokio::join!(task.write_all(page), response.collect());
        let compressed = body.unwrap().to_bytes();
        assert!(compressed.len() < max_bytes, "{} bytes", compressed.len());

        let mut decoder = GzDecoder::new(Vec::new());
        decoder.write_all(&compressed).unwrap();
        assert!(decoder.finish().unwrap() == *page);
    }
}

#[tokio::test]
async fn a_stream_stays_live_and_keeps_its_trailers() {
    let (mut response, mut task) = begin("gzip", &format!("{HTML}\nTransfer-Encoding: chunked")).await;
    let mut decoder = GzDecoder::new(Vec::new());

    send(&mut task, "5\nfirst\n").await;
    while decoder.get_ref() != b"first" {
        let frame = response.frame().await.unwrap().unwrap();
        decoder.write_all(frame.data_ref().unwrap()).unwrap();
        decoder.flush().unwrap();
    }

    send(&mut task, "4\nlast\n0\nRows: 2\n\n").await;
    let rest = response.collect().await.unwrap();
    assert_eq!(rest.trailers().unwrap()["rows"], "2");
    decoder.write_all(&rest.to_bytes()).unwrap();
    assert_eq!(decoder.finish().unwrap(), b"firstlast");
}

#[tokio::test]
async fn a_body_that_breaks_off_does_not_look_complete() {
    let (response, mut task) = begin("gzip", &format!("{HTML}\nContent-Length: 5000")).await;
    send(&mut task, "partial").await;
    drop(task);

    response.collect().await.unwrap_err();
}

#[tokio::test]
async fn other_responses_pass_unchanged() {
    for (accepted, head, length, varies) in [
        ("identity", HTML, "5000", true),
        ("gzip", HTML, "1023", true),
        ("gzip", "206 Partial\nContent-Type: text/html", "5000", true),
        ("gzip", "200 OK\nContent-Type: image/png", "5000", false),
        ("gzip", &format!("{HTML}\nContent-Encoding: br"), "5000", false),
        ("gzip", &format!("{HTML}\nCache-Control: public, no-transform"), "5000", false),
    ] {
        let (response, _task) = begin(accepted, &format!("{head}\nContent-Length: {length}")).await;
        assert_eq!(response.headers()["content-length"], length, "{head}");
        assert_eq!(response.headers().contains_key("vary"), varies, "{head}");
    }
}

#[tokio::test]
async fn the_task_gets_its_own_tag_back_in_conditions() {
    let (setup, task) = ScriptedTask::behind_proxy(",compress").await;
    let conditions =
        "If-Match: \"1-swarm-gzip\"\nIf-None-Match: \"0\", \"1-swarm-gzip\"\nIf-Range: \"1-swarm-gzip\"\n";
    let answering = async { answer(&mut task.accept().await, "HTTP/1.1 304 Same\nETag: \"1\"\n\n").await };

    let (response, request) = tokio::join!(setup.ask("GET /", conditions), answering);
    for header in [r#"If-Match: "1""#, r#"If-None-Match: "0", "1""#, r#"If-Range: "1-swarm-gzip""#] {
        assert_has(&request, header);
    }
    assert_has(&response, r#"Etag: "1-swarm-gzip""#);
}
