//! Serves one client's connection, and closes it if the client stalls or floods it.

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::admission::Ticket;
use super::{Server, request};

/// The time for the TLS handshake and the head of the first request.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The time from a response until the head of the next request is complete. It outlasts the 60 s of most load balancers.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(75);

/// Closing an idle connection races with its next request. So a busy client first gets the time to see `Connection: close`.
const RETIREMENT_DELAY: Duration = Duration::from_secs(5);
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(1);

pub const MAX_HEAD_BYTES: u32 = 64 << 10;
const MAX_STREAMS: u32 = 128;

/// A client may cancel so many more requests than it has completed since (CVE-2023-44487).
const MAX_CANCELLATIONS: u32 = 500;

pub struct Connection {
    pub server: Arc<Server>,
    pub has_tls: bool,
    /// The client's address, ready for the forwarding headers.
    pub address_header: HeaderValue,
    ticket: Ticket,
    activity: Mutex<Activity>,
    /// Wakes the watchdog before its alarm.
    attention: Notify,
}

struct Activity {
    open_requests: u32,
    /// The open requests whose response has not begun. They have their own timeout.
    waiting_requests: u32,
    cancellations: u32,
    deadline: Instant,
    /// The time at which the watchdog wakes up. A later deadline costs no timer operation.
    alarm: Instant,
}

pub async fn serve(server: Arc<Server>, stream: TcpStream, ticket: Ticket, has_tls: bool) {
    let deadline = Instant::now() + FIRST_REQUEST_TIMEOUT;
    let connection = Arc::new(Connection {
        server,
        has_tls,
        address_header: ticket.address.to_string().try_into().expect("an IP address is printable"),
        ticket,
        activity: Mutex::new(Activity {
            open_requests: 0,
            waiting_requests: 0,
            cancellations: 0,
            deadline,
            alarm: deadline,
        }),
        attention: Notify::new(),
    });
    if !has_tls {
        connection.serve_http(stream).await;
    } else if let Ok(Ok(stream)) = timeout_at(deadline, connection.server.tls.accept(stream)).await {
        connection.serve_http(Box::new(stream)).await;
    }
}

impl Connection {
    pub const fn address(&self) -> IpAddr {
        self.ticket.address
    }

    async fn serve_http(self: &Arc<Self>, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
        let mut builder = Builder::new(TokioExecutor::new());
        builder
            .http1()
            .max_buf_size(MAX_HEAD_BYTES as usize)
            .header_read_timeout(None)
            .title_case_headers(true);
        builder.http2().max_header_list_size(MAX_HEAD_BYTES).max_concurrent_streams(MAX_STREAMS);
        let service = service_fn(|request| {
            let exchange = Exchange::begin(self.clone());
            async move { Ok::<_, Infallible>(request::handle(exchange, request).await) }
        });
        let mut http = pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
        let retired = async {
            self.server.retiring.child_token().cancelled().await;
            sleep(RETIREMENT_DELAY).await;
        };
        tokio::select! {
            biased;
            _ = &mut http => return,
            () = self.watchdog() => {}
            () = retired => {}
        }
        http.as_mut().graceful_shutdown();
        tokio::select! {
            _ = &mut http => {}
            () = self.watchdog() => drop(timeout(GOODBYE_TIMEOUT, http).await),
        }
    }

    /// Returns when the connection must be closed.
    async fn watchdog(&self) {
        while let Some(alarm) = self.next_alarm() {
            let _ = timeout_at(alarm, self.attention.notified()).await;
        }
    }

    fn next_alarm(&self) -> Option<Instant> {
        let (mut activity, now) = (self.activity.lock(), Instant::now());
        activity.alarm =
            if activity.waiting_requests > 0 { now + KEEP_ALIVE_TIMEOUT } else { activity.deadline };
        (activity.alarm > now && activity.cancellations <= MAX_CANCELLATIONS).then_some(activity.alarm)
    }

    fn record(&self, change: impl FnOnce(&mut Activity)) {
        let mut activity = self.activity.lock();
        change(&mut activity);
        if activity.deadline < activity.alarm || activity.cancellations > MAX_CANCELLATIONS {
            self.attention.notify_one();
        }
    }
}

/// One request and its response. It keeps the connection open until it is dropped.
pub struct Exchange {
    pub connection: Arc<Connection>,
    /// The longest pause within the response; `None` until that begins.
    idle_timeout: Option<Duration>,
}

impl Exchange {
    fn begin(connection: Arc<Connection>) -> Self {
        let mut activity = connection.activity.lock();
        activity.open_requests += 1;
        activity.waiting_requests += 1;
        drop(activity);
        Self { connection, idle_timeout: None }
    }

    pub fn is_flood(&self) -> bool {
        self.connection.activity.lock().cancellations > MAX_CANCELLATIONS
    }

    /// Call this once. `idle_timeout` comes from the route, if there is one.
    pub fn begin_response(&mut self, idle_timeout: Option<Duration>) {
        self.idle_timeout = idle_timeout.or(Some(KEEP_ALIVE_TIMEOUT));
        self.note_progress();
        let mut activity = self.connection.activity.lock();
        activity.waiting_requests -= 1;
        if (1..=MAX_CANCELLATIONS).contains(&activity.cancellations) {
            activity.cancellations -= 1;
        }
    }

    /// With several streams on the connection, the most patient one counts.
    pub fn note_progress(&self) {
        let deadline = Instant::now() + self.idle_timeout.unwrap_or_default();
        self.connection.record(|it| {
            it.deadline = if it.open_requests > 1 { it.deadline.max(deadline) } else { deadline }
        });
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.connection.record(|activity| {
            if self.idle_timeout.is_none() {
                activity.waiting_requests -= 1;
                activity.cancellations += 1;
            }
            activity.open_requests -= 1;
            if activity.open_requests == 0 {
                activity.deadline = Instant::now() + KEEP_ALIVE_TIMEOUT;
            }
        });
    }
}
