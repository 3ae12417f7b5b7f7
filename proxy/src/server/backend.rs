//! One ready task, with the idle connections to it.
//!
//! A connection carries one request at a time, even with HTTP/2, so that no request waits for a task's
//! limit of streams. A backend reports how far a failed request got, and leaves the consequences to `retry`.

use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::request::Parts;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::error::Error;
use super::upload::RequestBody;

/// It allows for two lost SYNs.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(3500);

/// The silence after which the task's node counts as dead.
const DEAD_NODE_TIMEOUT: Duration = Duration::from_secs(5);
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(3)).with_interval(Duration::from_secs(1));

const SUSPENSION: Duration = Duration::from_secs(5);
const MAX_IDLE_CONNECTIONS: usize = 256;
const MAX_IDLE_TIME: Duration = Duration::from_secs(60);

/// No common server closes a connection that has been idle only this long.
const SURELY_OPEN: Duration = Duration::from_millis(900);

/// The kind of connection that a request needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Transport {
    pub port: u16,
    pub is_http2: bool,
    /// The task may pause its reading, which the kernel's timeout would take for a dead node.
    pub is_streaming: bool,
}

pub struct Backend {
    pub task: String,
    /// The value of the sticky cookie, which is the same on all entry nodes.
    pub session: String,
    pub address: IpAddr,
    /// The most recently used one is last.
    idle: Mutex<VecDeque<IdleConnection>>,
    suspended_until: Mutex<Option<Instant>>,
    has_answered: AtomicBool,
}

enum Sender {
    Http1(http1::SendRequest<RequestBody>),
    Http2(http2::SendRequest<RequestBody>),
}

struct IdleConnection {
    since: Instant,
    transport: Transport,
    sender: Sender,
}

/// A connection in use. It is closed unless it is released.
pub struct Lease {
    pub backend: Arc<Backend>,
    transport: Transport,
    sender: Sender,
}

/// A response, and the connection on which its body arrives.
pub struct Answer {
    pub response: Response<Incoming>,
    pub lease: Lease,
}

/// Which idle connections a request may use. A task may close one just as the request is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reuse {
    Any,
    /// Only those that the task is very unlikely to close.
    Recent,
    Never,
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

impl Reuse {
    fn allows(self, idle_time: Duration) -> bool {
        match self {
            Self::Any => true,
            Self::Recent => idle_time < SURELY_OPEN,
            Self::Never => false,
        }
    }
}

impl Backend {
    pub fn new(task: String, session: String, address: IpAddr) -> Self {
        Self {
            task,
            session,
            address,
            idle: Mutex::default(),
            suspended_until: Mutex::default(),
            has_answered: false.into(),
        }
    }

    pub fn suspend(&self) {
        *self.suspended_until.lock() = Some(Instant::now() + SUSPENSION);
        self.idle.lock().clear();
    }

    pub fn is_suspended(&self) -> bool {
        self.suspended_until.lock().is_some_and(|until| until > Instant::now())
    }

    pub fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Relaxed)
    }

    /// Sends a request once, and waits for the head of the response.
    pub async fn send(
        self: Arc<Self>,
        head: &Parts,
        body: RequestBody,
        transport: Transport,
        reuse: Reuse,
    ) -> Result<Answer, SendError> {
        let (mut sender, origin) = match self.reuse_or_connect(transport, reuse).await {
            Ok(connection) => connection,
            Err(error) => {
                let failure = TaskFailure { backend: self, error: Error::Connect(error) };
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
                Ok(Answer { response, lease: Lease { backend: self, transport, sender } })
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

    async fn reuse_or_connect(&self, transport: Transport, reuse: Reuse) -> io::Result<(Sender, Origin)> {
        while let Some(mut sender) = self.take_idle(transport, reuse) {
            // Tasks close idle connections as a matter of course, so that is not an error.
            if sender.ready().await.is_ok() {
                return Ok((sender, Origin::Pooled));
            }
        }

        // Few requests connect, and the box keeps the future of all others small.
        let sender = Box::pin(self.connect(transport)).await?;
        Ok((sender, Origin::New))
    }

    fn take_idle(&self, transport: Transport, reuse: Reuse) -> Option<Sender> {
        let mut idle = self.idle.lock();
        let now = Instant::now();

        while idle.front().is_some_and(|oldest| now - oldest.since > MAX_IDLE_TIME) {
            idle.pop_front();
        }

        let newest = idle.iter().rposition(|it| it.transport == transport && reuse.allows(now - it.since))?;
        idle.remove(newest).map(|connection| connection.sender)
    }

    async fn connect(&self, transport: Transport) -> io::Result<Sender> {
        let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect((self.address, transport.port))).await??;

        let socket = SockRef::from(&stream);
        socket.set_tcp_nodelay(true)?;
        socket.set_tcp_keepalive(&KEEPALIVE)?;
        // HTTP/2 has its own flow control, so its tasks always read.
        if transport.is_http2 || !transport.is_streaming {
            socket.set_tcp_user_timeout(Some(DEAD_NODE_TIMEOUT))?;
        }

        Sender::new(TokioIo::new(stream), transport).await.map_err(io::Error::other)
    }
}

impl Sender {
    #[expect(
        clippy::disallowed_methods,
        reason = "the task ends when its sender and its response are dropped"
    )]
    async fn new(stream: TokioIo<TcpStream>, transport: Transport) -> hyper::Result<Self> {
        if transport.is_http2 {
            let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            tokio::spawn(connection);
            return Ok(Self::Http2(sender));
        }
        let (sender, connection) = http1::Builder::new().title_case_headers(true).handshake(stream).await?;
        tokio::spawn(connection.with_upgrades());
        Ok(Self::Http1(sender))
    }

    async fn ready(&mut self) -> hyper::Result<()> {
        match self {
            Self::Http1(sender) => sender.ready().await,
            Self::Http2(sender) => sender.ready().await,
        }
    }
}

impl Lease {
    pub fn release(self) {
        let mut idle = self.backend.idle.lock();
        if idle.len() == MAX_IDLE_CONNECTIONS {
            idle.pop_front();
        }
        idle.push_back(IdleConnection {
            since: Instant::now(),
            transport: self.transport,
            sender: self.sender,
        });
    }
}
