//! Builds responses.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use docker_json::answer::ListItem;
use docker_json::answer::common::Failure;
use futures_util::stream::iter;
use futures_util::{Stream, StreamExt, TryStreamExt};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use proto::printable;
use serde::Serialize;

use crate::error::Error;

pub use swarm_client::http_once::{Body, Response};

pub type Answer = Result<Response, Error>;

const JSON: &str = "application/json";
/// A part of a long list takes about half a millisecond, which is much more than handing it to a thread.
const ITEMS_PER_PART: usize = 64;
/// One list leaves the other CPUs of a large machine to the rest of the daemon.
const PARTS_AT_A_TIME: usize = 4;

pub fn empty(status: StatusCode) -> Response {
    with_status(status, Response::new(Body::default()))
}

pub fn text(text: &'static str) -> Response {
    whole("text/plain; charset=utf-8", text.into())
}

pub fn json(answer: &impl Serialize) -> Response {
    whole(JSON, line(answer, "\n"))
}

/// Encodes an answer, or one message of a stream.
pub fn line(answer: &impl Serialize, end: &str) -> Bytes {
    let mut text = Vec::new();
    encode(answer, &mut text);
    text.extend(end.as_bytes());
    text.into()
}

pub fn created(answer: &impl Serialize) -> Response {
    with_status(StatusCode::CREATED, json(answer))
}

/// Encodes one item after the other, so that only one is in memory at a time.
pub fn list(items: impl IntoIterator<Item = impl Serialize>) -> Response {
    short_list(items, encode)
}

fn short_list<A>(items: impl IntoIterator<Item = A>, encode: impl Fn(&A, &mut Vec<u8>)) -> Response {
    let mut text = b"[".to_vec();
    append(&mut text, items, encode);
    text.extend(b"]\n");
    whole(JSON, text.into())
}

/// For lists that grow with the swarm. Their parts are encoded side by side on blocking threads, and sent as they are ready.
pub fn long_list<T: Send + 'static, A: ListItem>(
    items: Vec<T>,
    describe: impl Fn(&T) -> A + Send + Sync + 'static,
) -> Response {
    if items.len() <= ITEMS_PER_PART {
        return short_list(items.iter().map(describe), A::append_to);
    }
    let describe = Arc::new(describe);
    let parts = iter(items).chunks(ITEMS_PER_PART).enumerate().map(move |(position, items)| {
        let describe = describe.clone();
        tokio::task::spawn_blocking(move || {
            let mut text = vec![if position == 0 { b'[' } else { b',' }];
            append(&mut text, items.iter().map(&*describe), A::append_to);
            Bytes::from(text)
        })
    });
    let parts = parts.buffered(PARTS_AT_A_TIME).map_err(io::Error::from);
    fallible_stream(JSON, parts.chain(iter([Ok(Bytes::from_static(b"]\n"))])))
}

fn append<A>(text: &mut Vec<u8>, items: impl IntoIterator<Item = A>, encode: impl Fn(&A, &mut Vec<u8>)) {
    for (position, item) in items.into_iter().enumerate() {
        text.extend((position > 0).then_some(b','));
        encode(&item, text);
    }
}

fn encode(answer: &impl Serialize, text: &mut Vec<u8>) {
    serde_json::to_writer(text, answer).expect("an answer can be written to memory");
}

/// Docker's clients print the message as it is.
pub fn error(Error { status, message }: Error) -> Response {
    with_status(status, json(&Failure { message: printable::lines(&printable::abridged(&message)).into() }))
}

pub fn stream(kind: &'static str, parts: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    fallible_stream(kind, parts.map(Ok))
}

/// An error breaks the connection, so the client knows that the answer is incomplete.
pub fn fallible_stream(
    kind: &'static str,
    parts: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
) -> Response {
    typed(kind, StreamBody::new(parts.map_ok(Frame::data)).boxed_unsync())
}

fn whole(kind: &'static str, bytes: Bytes) -> Response {
    typed(kind, Full::new(bytes).map_err(|never| match never {}).boxed_unsync())
}

fn typed(kind: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

pub fn with_status(status: StatusCode, mut response: Response) -> Response {
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Number(usize);

    impl ListItem for Number {
        fn append_to(&self, text: &mut Vec<u8>) {
            encode(&self.0, text);
        }
    }

    #[tokio::test]
    async fn a_long_list_is_whole_and_in_order() {
        for length in [0, ITEMS_PER_PART, ITEMS_PER_PART + 1, 10 * ITEMS_PER_PART] {
            let numbers = Vec::from_iter(0..length);
            let body = long_list(numbers.clone(), |number| Number(*number)).into_body();
            let text = BodyExt::collect(body).await.unwrap().to_bytes();
            assert_eq!(serde_json::from_slice::<Vec<usize>>(&text).unwrap(), numbers);
        }
    }
}
