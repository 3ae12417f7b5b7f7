//! Makes one HTTP request on a connection. No task serves the connection: the reader of the answer does, so both end together.

use std::future::pending;
use std::io;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::maybe_done;
use http::{HeaderMap, StatusCode, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Body as _;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use proto::ByteStream;

pub type Body = UnsyncBoxBody<Bytes, io::Error>;
pub type Response = http::Response<Body>;

pub enum Reply {
    Plain(Response),
    /// The server has handed the connection over. `unread` is its output that came with the head.
    Upgraded {
        headers: HeaderMap,
        connection: Box<dyn ByteStream>,
        unread: Bytes,
    },
}

pub async fn send(
    connection: Box<dyn ByteStream>,
    request: http::Request<Body>,
) -> Result<Reply, hyper::Error> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(connection)).await?;
    let mut connection = Box::pin(maybe_done(connection.without_shutdown().boxed()));
    let (mut head, mut body) = serving(&mut connection, sender.send_request(request)).await?.into_parts();
    if head.status == StatusCode::SWITCHING_PROTOCOLS {
        connection.as_mut().await;
        let http1::Parts { io, read_buf, .. } = connection.as_mut().take_output().expect("it has ended")?;
        return Ok(Reply::Upgraded { headers: head.headers, connection: io.into_inner(), unread: read_buf });
    }
    // These describe this connection, and not that of the client.
    for name in [header::CONNECTION, header::TRANSFER_ENCODING] {
        head.headers.remove(name);
    }
    if body.is_end_stream() {
        return Ok(Reply::Plain(Response::from_parts(head, Body::default())));
    }
    let frames = async_stream::stream! {
        while let Some(frame) = serving(&mut connection, body.frame()).await {
            yield frame.map_err(io::Error::other);
        }
    };
    Ok(Reply::Plain(Response::from_parts(head, StreamBody::new(frames).boxed_unsync())))
}

/// An error of the connection becomes the result of `work`.
async fn serving<T>(connection: impl Future<Output = ()>, work: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        result = work => result,
        never = connection.then(|()| pending()) => never,
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use hyper::body::Frame;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

    use super::*;

    async fn read_until(server: &mut DuplexStream, end: &[u8]) -> usize {
        let mut received = Vec::new();
        while !received.ends_with(end) {
            assert_ne!(server.read_buf(&mut received).await.unwrap(), 0);
        }
        received.len()
    }

    async fn exchange(body: Body, end: &[u8], answer: &[u8]) -> (Reply, DuplexStream, usize) {
        let (client, mut server) = duplex(4096);
        let answering = async {
            let bytes = read_until(&mut server, end).await;
            server.write_all(answer).await.unwrap();
            bytes
        };
        let (reply, bytes) =
            tokio::join!(send(Box::new(client), http::Request::put("/").body(body).unwrap()), answering);
        (reply.unwrap(), server, bytes)
    }

    #[tokio::test]
    async fn bodies_are_streams_and_a_break_is_an_error() {
        let parts = stream::iter((0..100).map(|_| Ok(Frame::data(Bytes::from(vec![b'x'; 10_000])))));
        let answer = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n";
        let (reply, mut server, bytes) =
            exchange(StreamBody::new(parts).boxed_unsync(), b"\r\n0\r\n\r\n", answer).await;
        assert!(bytes > 1_000_000);
        let Reply::Plain(mut response) = reply else { panic!("it was upgraded") };
        assert_eq!(response.frame().await.unwrap().unwrap().into_data().unwrap(), "a");
        server.write_all(b"1\r\nb\r\n").await.unwrap();
        assert_eq!(response.frame().await.unwrap().unwrap().into_data().unwrap(), "b");
        drop(server);
        assert!(response.frame().await.unwrap().is_err());
    }

    #[tokio::test]
    async fn an_upgraded_connection_stays_open_and_keeps_the_first_output() {
        let answer = b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nfirst";
        let (reply, mut server, _) = exchange(Body::default(), b"\r\n\r\n", answer).await;
        let Reply::Upgraded { mut connection, unread, .. } = reply else { panic!("it was not upgraded") };
        assert_eq!(unread, "first");
        connection.write_all(b"input").await.unwrap();
        read_until(&mut server, b"input").await;
    }

    #[tokio::test]
    async fn a_connection_that_ends_before_the_answer_is_an_error() {
        let (client, _) = duplex(4096);
        assert!(send(Box::new(client), http::Request::new(Body::default())).await.is_err());
    }
}
