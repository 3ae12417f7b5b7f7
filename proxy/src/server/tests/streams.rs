//! Streamed bodies, WebSockets and gRPC.

use bytes::Bytes;
use futures_util::stream;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Empty, StreamBody};
use hyper::body::Frame;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::AsyncWriteExt;

use super::setup::{Setup, assert_has, read_until, until_closed};

#[tokio::test]
async fn bodies_and_websockets_stream_while_the_server_retires() {
    let setup = Setup::new("").await;
    let mut socket =
        setup.open("GET /socket HTTP/1.1\nHost: web\nConnection: upgrade\nUpgrade: WebSocket\n\n").await;
    assert_has(&read_until(&mut socket, "\r\n\r\n").await, "101 Switching");
    let mut upload = setup.open("POST / HTTP/1.1\nHost: web\nTransfer-Encoding: chunked\n\n5\nfirst\n").await;
    read_until(&mut upload, "first").await;

    setup.server.stop_accepting().await;
    upload.write_all(b"4\r\nlast\r\n0\r\n\r\nGET / HTTP/1.1\r\nHost: web\r\n\r\n").await.unwrap();
    read_until(&mut upload, "last").await;
    assert_has(&until_closed(upload).await, "Connection: close");
    socket.write_all(b"hello").await.unwrap();
    read_until(&mut socket, "hello").await;
    drop(socket);
    setup.server.drained().await;
}

#[tokio::test]
async fn grpc_reaches_the_task_over_http2_and_keeps_its_trailers() {
    let setup = Setup::new("").await;
    let (mut client, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(setup.open("").await))
            .await
            .unwrap();
    tokio::spawn(connection);
    let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 5.into())]);
    let frames =
        [Frame::data(Bytes::from("message")), Frame::trailers(trailers.clone())].map(Ok::<_, hyper::Error>);
    let request =
        Request::post("http://web/a.B/C").header("content-type", "application/grpc").header("te", "trailers");
    let response =
        client.send_request(request.body(StreamBody::new(stream::iter(frames))).unwrap()).await.unwrap();
    for part in ["http://web/a.B/C HTTP/2.0", "te: trailers"] {
        assert_has(response.headers()["seen"].to_str().unwrap(), part);
    }
    assert_eq!(response.collect().await.unwrap().trailers(), Some(&trailers));
}

#[tokio::test]
async fn a_grpc_call_ends_at_its_own_deadline() {
    let setup = Setup::new(",timeout=24h").await;
    let stream = TokioIo::new(setup.open("").await);
    let (mut client, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);

    let call = Request::post("http://web/never")
        .header("content-type", "application/grpc")
        .header("grpc-timeout", "1m");
    let response = client.send_request(call.body(Empty::<Bytes>::new()).unwrap()).await.unwrap();
    assert_eq!(response.status(), 504);
}
