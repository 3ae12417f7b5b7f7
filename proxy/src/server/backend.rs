//! One ready task, with the idle connections to it.
//!
//! A connection carries one request at a time, even with HTTP/2, so that no request waits for a task's limit of streams.

use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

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
    address: IpAddr,
    /// The most recently used one is last.
    idle: Mutex<VecDeque<(Instant, Transport, Sender)>>,
    suspended_until: Mutex<Option<Instant>>,
    has_answered: AtomicBool,
}

enum Sender {
    Http1(http1::SendRequest<RequestBody>),
    Http2(http2::SendRequest<RequestBody>),
}

/// A connection in use. It is closed unless it is released.
pub struct Lease {
    pub backend: Arc<Backend>,
    pub is_reused: bool,
    transport: Transport,
    sender: Sender,
}

impl Backend {
    /// No common server closes a connection that has been idle only this long.
    pub const SURELY_OPEN: Duration = Duration::from_millis(900);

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

    /// Returns a connection that has been idle for less than `max_idle`, or a new one.
    pub async fn lease(self: &Arc<Self>, transport: Transport, max_idle: Duration) -> io::Result<Lease> {
        while let Some(mut sender) = self.take_idle(transport, max_idle) {
            if sender.ready().await.is_ok() {
                return Ok(Lease { backend: self.clone(), is_reused: true, transport, sender });
            }
        }
        let sender = Box::pin(self.connect(transport)).await?;
        Ok(Lease { backend: self.clone(), is_reused: false, transport, sender })
    }

    fn take_idle(&self, transport: Transport, max_idle: Duration) -> Option<Sender> {
        let (mut idle, now) = (self.idle.lock(), Instant::now());
        while idle.pop_front_if(|(since, ..)| now - *since > MAX_IDLE_TIME).is_some() {}
        let position =
            idle.iter().rposition(|(since, kind, _)| *kind == transport && now - *since < max_idle)?;
        idle.remove(position).map(|(.., sender)| sender)
    }

    async fn connect(&self, transport: Transport) -> io::Result<Sender> {
        let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect((self.address, transport.port))).await??;
        let socket = SockRef::from(&stream);
        socket.set_tcp_nodelay(true)?;
        socket.set_tcp_keepalive(&KEEPALIVE)?;
        // HTTP/2 has its own flow control, so its tasks always read.
        socket.set_tcp_user_timeout(
            (transport.is_http2 || !transport.is_streaming).then_some(DEAD_NODE_TIMEOUT),
        )?;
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
    /// The error contains the body if nothing was sent.
    pub async fn send(
        &mut self,
        request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, Option<RequestBody>> {
        let sent = match &mut self.sender {
            Sender::Http1(sender) => sender.try_send_request(request).await,
            Sender::Http2(sender) => sender.try_send_request(request).await,
        };
        if sent.is_ok() && !self.is_reused {
            self.backend.has_answered.store(true, Ordering::Relaxed);
        }
        sent.map_err(|mut error| error.take_message().map(Request::into_body))
    }

    pub fn release(self) {
        let mut idle = self.backend.idle.lock();
        if idle.len() == MAX_IDLE_CONNECTIONS {
            idle.pop_front();
        }
        idle.push_back((Instant::now(), self.transport, self.sender));
    }
}
