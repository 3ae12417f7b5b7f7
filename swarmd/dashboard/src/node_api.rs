//! Calls the Engine API of a node through a tunnel. The manager checks and records each request, as for `swarmctl`.

use std::io::Cursor;
use std::time::Duration;

use docker_json::answer::common::Failure;
use http::header::{CONNECTION, CONTENT_TYPE, HOST, UPGRADE};
use http::request::Builder;
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarm_client::http_once::{self, Reply};
use swarm_client::{Transport, tunnel};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tonic::Status;

use crate::address::Address;
use crate::api::{Api, Result};

const MAX_ANSWER_BYTES: usize = 16 << 20;
/// To measure its volumes, a node reads all their files.
const TIMEOUT: Duration = Duration::from_secs(5 * 60);

pub struct NodeApi {
    transport: Transport,
    node: String,
}

/// The two ends of a process.
pub struct Streams {
    pub input: Box<dyn AsyncWrite + Send + Unpin>,
    pub output: Box<dyn AsyncRead + Send + Unpin>,
}

impl NodeApi {
    pub fn new(api: &Api, node: &str) -> Self {
        Self { transport: api.transport(), node: node.into() }
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &Address) -> Result<T> {
        read(self.send(Request::builder(), path, None).await?).await
    }

    pub async fn post<T: DeserializeOwned>(&self, path: &Address, body: Option<Value>) -> Result<T> {
        read(self.send(Request::builder().method("POST"), path, body).await?).await
    }

    /// Connects to the process that the request starts.
    pub async fn attach(&self, path: &Address, body: Value) -> Result<Streams> {
        let request = Request::builder().method("POST").header(CONNECTION, "Upgrade").header(UPGRADE, "tcp");

        match self.send(request, path, Some(body)).await? {
            Reply::Upgraded { connection, unread, .. } => {
                let (output, input) = tokio::io::split(connection);
                Ok(Streams { input: Box::new(input), output: Box::new(Cursor::new(unread).chain(output)) })
            }
            refusal => read::<Value>(refusal).await.and(Err(unreadable())),
        }
    }

    async fn send(&self, request: Builder, path: &Address, body: Option<Value>) -> Result<Reply> {
        let body = Full::<Bytes>::from(body.map(|json| json.to_string()).unwrap_or_default());
        let request = request
            .uri(path.to_string())
            .header(HOST, "node")
            .header(CONTENT_TYPE, "application/json")
            .body(body.map_err(|never| match never {}).boxed_unsync())
            .map_err(|error| Status::invalid_argument(error.to_string()))?;

        let tunnel = tunnel::open(self.transport.clone(), &self.node, &path.segments()).await?;
        match tokio::time::timeout(TIMEOUT, Box::pin(http_once::send(Box::new(tunnel), request))).await {
            Ok(reply) => reply.map_err(|_| broken()),
            Err(_elapsed) => Err(Status::deadline_exceeded("the node has not answered within 5 minutes")),
        }
    }
}

/// An empty answer counts as `null`.
async fn read<T: DeserializeOwned>(reply: Reply) -> Result<T> {
    let Reply::Plain(mut response) = reply else { return Err(unreadable()) };

    let mut body = Vec::new();
    while let Some(frame) = response.frame().await {
        body.extend_from_slice(&frame.map_err(|_| broken())?.into_data().unwrap_or_default());
        if body.len() > MAX_ANSWER_BYTES {
            return Err(Status::resource_exhausted("the node's answer has more than 16 MiB: use swarmctl"));
        }
    }

    if response.status().is_success() {
        let json: &[u8] = if body.is_empty() { b"null" } else { &body };
        return serde_json::from_slice(json).map_err(|_| unreadable());
    }

    let Failure { message } = serde_json::from_slice(&body).map_err(|_| unreadable())?;
    Err(match response.status() {
        StatusCode::FORBIDDEN => Status::permission_denied(message),
        _ => Status::failed_precondition(message),
    })
}

fn broken() -> Status {
    Status::unavailable(
        "the connection to the node broke: check whether the request took effect before you repeat it",
    )
}

fn unreadable() -> Status {
    Status::internal("the node's answer cannot be read")
}
