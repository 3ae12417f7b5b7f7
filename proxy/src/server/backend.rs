//! One ready task, with the idle connections to it.
//!
//! A connection carries one request at a time, even with HTTP/2, so that no request waits for a task's
//! limit of streams. A backend reports how far a failed request got, and leaves the consequences to `retry`.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Request, Response};
use hyper::body::{Body, Incoming};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::dial::{self, Sender};
use super::error::Error;
use super::pool::{Pool, Reuse};
use super::transport::Transport;
use super::upload::RequestBody;

const SUSPENSION: Duration = Duration::from_secs(5);
const MAX_IDLE_CONNECTIONS: usize = 256;

pub struct Backend {
    pub task: String,
    /// The value of the sticky cookie, which is the same on all entry nodes.
    pub session: String,
    pub address: IpAddr,
    idle: Pool,
    /// Each open request holds a reference.
    requests: Arc<()>,
    suspended_until: Mutex<Option<Instant>>,
    has_answered: AtomicBool,
}

/// A connection in use. It is closed unless it is released.
pub struct Lease {
    pub backend: Arc<Backend>,
    transport: Transport,
    sender: Sender,
    /// Keeps the task from being stopped.
    _request: Option<Arc<()>>,
}

/// A response, and the connection on which its body arrives.
pub struct Answer {
    pub response: Response<Incoming>,
    pub lease: Lease,
}

/// Where a request's connection came from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    New,
    Pooled,
}

/// The point that a failed request has reached.
pub enum Outcome {
    /// Nothing was written, so the body is still whole.
    NotSent(RequestBody),
    /// The task may have acted on the request.
    MaybeDelivered,
}

/// An error, and the task at which it occurred.
pub struct TaskFailure {
    pub backend: Arc<Backend>,
    pub error: Error,
}

pub struct SendError {
    pub failure: TaskFailure,
    pub origin: Origin,
    pub outcome: Outcome,
}

impl Backend {
    pub fn new(task: String, session: String, address: IpAddr) -> Self {
        Self {
            task,
            session,
            address,
            idle: Pool::new(MAX_IDLE_CONNECTIONS),
            requests: Arc::default(),
            suspended_until: Mutex::default(),
            has_answered: false.into(),
        }
    }

    pub fn suspend(&self) {
        *self.suspended_until.lock() = Some(Instant::now() + SUSPENSION);
        self.idle.clear();
    }

    pub fn is_suspended(&self) -> bool {
        self.suspended_until.lock().is_some_and(|until| until > Instant::now())
    }

    pub fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Relaxed)
    }

    pub fn has_open_requests(&self) -> bool {
        Arc::strong_count(&self.requests) > 1
    }

    /// Sends a request once, and waits for the head of the response.
    pub async fn send(
        self: Arc<Self>,
        head: &Parts,
        body: RequestBody,
        transport: &Transport,
        reuse: Reuse,
    ) -> Result<Answer, SendError> {
        let open = self.requests.clone();
        let (mut sender, origin) = match self.reuse_or_connect(transport, reuse).await {
            Ok(connection) => connection,
            Err(error) => {
                let failure = TaskFailure { backend: self, error };
                return Err(SendError { failure, origin: Origin::New, outcome: Outcome::NotSent(body) });
            }
        };

        let request = Request::from_parts(head.clone(), body);
        let result = match &mut sender {
            Sender::Http1(sender) => sender.try_send_request(request).await,
            Sender::Http2(sender) => sender.try_send_request(request).await,
        };

        match result {
            Ok(response) => {
                // A write for every request would make the CPUs contend for this cache line.
                if origin == Origin::New {
                    self.has_answered.store(true, Ordering::Relaxed);
                }

                let open = (!may_be_endless(response.headers(), response.body())).then_some(open);
                let lease = Lease { backend: self, transport: transport.clone(), sender, _request: open };
                Ok(Answer { response, lease })
            }
            Err(mut error) => {
                let outcome = match error.take_message() {
                    Some(request) => Outcome::NotSent(request.into_body()),
                    None => Outcome::MaybeDelivered,
                };
                let failure = TaskFailure { backend: self, error: Error::Send(error.into_error()) };
                Err(SendError { failure, origin, outcome })
            }
        }
    }

    async fn reuse_or_connect(&self, transport: &Transport, reuse: Reuse) -> Result<(Sender, Origin), Error> {
        let pool = transport.dedicated.as_ref().map_or(&self.idle, |dedicated| &dedicated.idle);
        while let Some(mut sender) = pool.take(self.address, &transport.profile, reuse) {
            // Tasks close idle connections as a matter of course, so that is not an error.
            if sender.ready().await.is_ok() {
                return Ok((sender, Origin::Pooled));
            }
        }

        // Few requests connect, and the box keeps the future of all others small.
        let sender = Box::pin(dial::http(self.address, &transport.profile)).await?;
        Ok((sender, Origin::New))
    }
}

/// Such a stream often ends only when its task is told to stop.
pub fn may_be_endless(headers: &HeaderMap, body: &impl Body) -> bool {
    const STREAMS: [&[u8]; 3] = [b"text/event-stream", b"application/grpc", b"multipart/x-mixed-replace"];

    let is_stream = |kind: &HeaderValue| STREAMS.iter().any(|stream| kind.as_bytes().starts_with(stream));
    body.size_hint().exact().is_none() && headers.get(CONTENT_TYPE).is_some_and(is_stream)
}

impl Lease {
    pub fn release(self) {
        let Transport { profile, dedicated } = self.transport;
        let pool = dedicated.as_ref().map_or(&self.backend.idle, |dedicated| &dedicated.idle);
        pool.put(self.backend.address, profile, self.sender);
    }
}
