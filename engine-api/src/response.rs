//! Builds responses.

use std::io;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use serde_json::{Value, json};

use crate::error::Error;

type Body = UnsyncBoxBody<Bytes, io::Error>;
pub type Response = http::Response<Body>;
pub type Answer = Result<Response, Error>;

const JSON: &str = "application/json";

pub fn empty(status: StatusCode) -> Response {
    with_status(status, Response::new(Body::default()))
}

pub fn text(text: &'static str) -> Response {
    whole("text/plain; charset=utf-8", text.into())
}

pub fn json(value: &Value) -> Response {
    whole(JSON, format!("{value}\n").into())
}

pub fn created(value: &Value) -> Response {
    with_status(StatusCode::CREATED, json(value))
}

/// Encodes one item after the other, since values take many times the memory of their text.
pub fn list(items: impl IntoIterator<Item = Value>) -> Response {
    let mut text = b"[".to_vec();
    for item in items {
        text.extend((text.len() > 1).then_some(b','));
        serde_json::to_writer(&mut text, &item).expect("a value can be written to memory");
    }
    text.extend(b"]\n");
    whole(JSON, text.into())
}

pub fn error(Error { status, message }: Error) -> Response {
    with_status(status, json(&json!({ "message": message })))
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

fn with_status(status: StatusCode, mut response: Response) -> Response {
    *response.status_mut() = status;
    response
}
