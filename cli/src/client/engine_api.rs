//! Requests to an Engine API: that of this machine, or the part that another node serves through a tunnel.
//!
//! Each request has a connection of its own.

pub mod frames;
mod route;

use std::io::Cursor;

use anyhow::{Context as _, Result, anyhow, ensure};
use docker_json::answer::common::{Failure, Map};
use docker_json::answer::container::Container;
use futures_util::StreamExt as _;
use http::header::{CONNECTION, CONTENT_TYPE, HOST, UPGRADE};
use http::{Method, StatusCode};
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Bytes, Frame};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proto::ByteStream;
use proto::model::NodeId;
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarm_client::http_once::{self, Body, Reply};
use swarm_client::{MAX_ANSWER_BYTES, Transport};
use tokio::io::AsyncReadExt as _;

use self::route::Route;
use crate::client::host::{Host, HostOptions};

/// The characters that RFC 3986 does not call unreserved.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const SHORT_ID_DIGITS: usize = 12;

/// A connection that carries the input and output of a process.
pub type Stream = Box<dyn ByteStream>;

#[derive(Clone, Debug)]
pub struct EngineApi {
    route: Route,
}

/// An answer with the status of an error.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Refused {
    status: StatusCode,
    message: String,
}

pub fn is_not_found(error: &anyhow::Error) -> bool {
    has_status(error, StatusCode::NOT_FOUND)
}

pub fn is_invalid(error: &anyhow::Error) -> bool {
    has_status(error, StatusCode::BAD_REQUEST)
}

fn has_status(error: &anyhow::Error, status: StatusCode) -> bool {
    error.downcast_ref::<Refused>().is_some_and(|refused| refused.status == status)
}

impl EngineApi {
    pub fn new(options: &HostOptions) -> Result<Self> {
        Ok(Self::of(options.resolve()?.0))
    }

    pub fn of(host: Host) -> Self {
        let route = match host {
            Host::Socket(socket) => Route::beside(socket),
            Host::Ssh(host) => Route::Ssh(host),
            Host::Managers(_) => Route::None,
        };
        Self { route }
    }

    /// The API of a Docker daemon. Secrets travel on it, so it must be a unix socket.
    pub fn of_docker(address: &str) -> Result<Self> {
        let path = address.strip_prefix("unix://").unwrap_or(address);
        ensure!(
            path.starts_with('/'),
            "--from {address}: expected unix://<absolute path>; \"ssh -L\" forwards the socket of another machine"
        );
        Ok(Self { route: Route::Docker(path.into()) })
    }

    /// The API of `node`, through the manager at the end of `channel`.
    pub const fn through_tunnels(channel: Transport, node: NodeId) -> Self {
        Self { route: Route::Tunnel { channel, node } }
    }

    /// The error for a connection that has broken. The cause is left out, so that it is not taken for a closed standard
    /// output.
    pub fn broken(&self) -> anyhow::Error {
        anyhow!(self.route.broken_message())
    }

    /// Returns false for a daemon of a version without this API, and with https://.
    pub fn is_served(&self) -> bool {
        self.route.is_served()
    }

    pub async fn inspect_container(&self, name: &str) -> Result<Container> {
        self.get(&["containers", name, "json"]).json().await
    }

    pub fn get(&self, path: &[&str]) -> Request<'_> {
        self.request(Method::GET, path)
    }

    pub fn post(&self, path: &[&str]) -> Request<'_> {
        self.request(Method::POST, path)
    }

    pub fn head(&self, path: &[&str]) -> Request<'_> {
        self.request(Method::HEAD, path)
    }

    pub fn put(&self, path: &[&str]) -> Request<'_> {
        self.request(Method::PUT, path)
    }

    pub fn delete(&self, path: &[&str]) -> Request<'_> {
        self.request(Method::DELETE, path)
    }

    fn request(&self, method: Method, path: &[&str]) -> Request<'_> {
        Request {
            api: self,
            head: http::Request::builder().method(method).header(HOST, "swarmd.local"),
            // `inspect` shows the names of containers with a slash in front.
            path: path.iter().map(|segment| escape(segment.trim_start_matches('/'))).collect(),
            query: Vec::new(),
            body: Body::default(),
        }
    }
}

#[must_use]
pub struct Request<'a> {
    api: &'a EngineApi,
    head: http::request::Builder,
    path: Vec<String>,
    query: Vec<String>,
    body: Body,
}

impl Request<'_> {
    pub fn query(self, name: &str, value: impl ToString) -> Self {
        self.optional(name, Some(value))
    }

    /// Adds a parameter to the query if it has a value.
    pub fn optional(mut self, name: &str, value: Option<impl ToString>) -> Self {
        self.query.extend(value.map(|value| format!("{name}={}", escape(&value.to_string()))));
        self
    }

    pub fn header(mut self, name: &'static str, value: &str) -> Self {
        self.head = self.head.header(name, value);
        self
    }

    pub fn body(mut self, json: &Value) -> Self {
        self.head = self.head.header(CONTENT_TYPE, "application/json");
        self.body = Full::from(json.to_string()).map_err(|never| match never {}).boxed_unsync();
        self
    }

    /// Sends a tar archive of any size, part by part.
    pub fn archive(mut self, parts: impl futures_util::Stream<Item = Vec<u8>> + Send + 'static) -> Self {
        self.head = self.head.header(CONTENT_TYPE, "application/x-tar");
        self.body = StreamBody::new(parts.map(|part| Ok(Frame::data(Bytes::from(part))))).boxed_unsync();
        self
    }

    /// Sends a request whose answer has no content of interest.
    pub async fn call(self) -> Result<()> {
        self.send().await.map(drop)
    }

    pub async fn json<T: DeserializeOwned>(self) -> Result<T> {
        self.send().await?.json().await
    }

    /// Turns the connection into a stream in both directions.
    pub async fn upgrade(mut self) -> Result<Stream> {
        self.head = self.head.header(CONNECTION, "Upgrade").header(UPGRADE, "tcp");
        let api = self.api;
        let Reply::Upgraded { connection, unread, .. } = self.exchange().await? else {
            return Err(api.broken());
        };
        let (output, input) = tokio::io::split(connection);
        Ok(Box::new(tokio::io::join(Cursor::new(unread).chain(output), input)))
    }

    /// Returns as soon as the head of the answer has come.
    ///
    /// # Errors
    ///
    /// [`Refused`] if the daemon answers with an error.
    pub async fn send(self) -> Result<Response> {
        let api = self.api;
        let Reply::Plain(http) = self.exchange().await? else { return Err(api.broken()) };
        Ok(Response { http, broken_message: api.route.broken_message() })
    }

    async fn exchange(self) -> Result<Reply> {
        ensure!(!self.path.iter().any(String::is_empty), "a name is empty");
        let uri = format!("/{}?{}", self.path.join("/"), self.query.join("&"));
        let request = self.head.uri(uri.trim_end_matches('?')).body(self.body)?;
        let connection = Box::pin(self.api.route.connect(&self.path)).await?;
        let http = match http_once::send(connection, request).await.map_err(|_| self.api.broken())? {
            Reply::Plain(http) if http.status().is_client_error() || http.status().is_server_error() => http,
            reply => return Ok(reply),
        };
        let (status, response) =
            (http.status(), Response { http, broken_message: self.api.route.broken_message() });
        let message = match response.json().await {
            Ok(Failure { message }) if !message.is_empty() => message.trim_end().to_owned(),
            _ => format!("the daemon refused the request: {status}"),
        };
        Err(Refused { status, message }.into())
    }
}

pub struct Response {
    http: http_once::Response,
    broken_message: &'static str,
}

impl Response {
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        self.http.headers().get(name).map(http::HeaderValue::as_bytes)
    }

    /// Returns the next part of the body, or `None` at its end.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>> {
        let frame =
            self.http.body_mut().frame().await.transpose().map_err(|_| anyhow!(self.broken_message))?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    pub async fn json<T: DeserializeOwned>(mut self) -> Result<T> {
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            append(&mut body, &chunk)?;
        }
        parse(&body)
    }

    /// Calls `handle` for each line of JSON as soon as it has come.
    pub async fn for_each_line<T: DeserializeOwned>(
        mut self,
        mut handle: impl FnMut(T) -> Result<()>,
    ) -> Result<()> {
        let mut line = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            for part in chunk.split_inclusive(|byte| *byte == b'\n') {
                append(&mut line, part)?;
                if line.ends_with(b"\n") && !line.trim_ascii().is_empty() {
                    handle(parse(&std::mem::take(&mut line))?)?;
                }
            }
        }
        if line.trim_ascii().is_empty() { Ok(()) } else { handle(parse(&line)?) }
    }
}

fn append(buffer: &mut Vec<u8>, part: &[u8]) -> Result<()> {
    ensure!(buffer.len() < MAX_ANSWER_BYTES, "the daemon's answer has more than {MAX_ANSWER_BYTES} bytes");
    buffer.extend_from_slice(part);
    Ok(())
}

fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T> {
    serde_json::from_slice(json).context("cannot read the daemon's answer")
}

fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// Writes labels as `key=value` pairs.
pub fn pairs(labels: &Map) -> Vec<String> {
    labels.iter().map(|(key, value)| format!("{key}={value}")).collect()
}

pub fn short_id(id: &str) -> &str {
    let id = id.trim_start_matches("sha256:");
    id.get(..SHORT_ID_DIGITS).unwrap_or(id)
}
