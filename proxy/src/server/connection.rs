//! Tracks the requests on a client's connection, and decides when the client has stalled or flooded it.
//!
//! Each request is an `Exchange`, which moves the connection's deadline as it progresses. The watchdog
//! sleeps until that deadline, and leaves closing the connection to `protocol`.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::admission::Ticket;
use super::client::Client;
use super::dedicated::Dedicated;
use super::proxy_protocol::Endpoints;
use super::shared::Shared;

/// The time from a response until the head of the next request is complete. It outlasts the 60 s of most
/// load balancers.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(75);

/// A client may cancel so many more requests than it has completed since (CVE-2023-44487).
const MAX_CANCELLATIONS: u32 = 500;

pub struct Connection {
    pub shared: Arc<Shared>,
    pub client: Client,
    pub endpoints: Endpoints,
    /// Empty for most clients.
    pub dedicated: OnceLock<Arc<Dedicated>>,
    _ticket: Ticket,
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

impl Connection {
    /// The head of the first request must arrive by `deadline`.
    pub fn new(
        shared: Arc<Shared>,
        ticket: Ticket,
        endpoints: Endpoints,
        has_tls: bool,
        deadline: Instant,
    ) -> Arc<Self> {
        let activity =
            Activity { open_requests: 0, waiting_requests: 0, cancellations: 0, deadline, alarm: deadline };
        Arc::new(Self {
            shared,
            client: Client::new(ticket.address, has_tls),
            endpoints,
            dedicated: OnceLock::new(),
            _ticket: ticket,
            activity: Mutex::new(activity),
            attention: Notify::new(),
        })
    }

    /// Returns when the connection must be closed.
    pub async fn watchdog(&self) {
        while let Some(alarm) = self.next_alarm() {
            let _ = timeout_at(alarm, self.attention.notified()).await;
        }
    }

    fn next_alarm(&self) -> Option<Instant> {
        let mut activity = self.activity.lock();
        let now = Instant::now();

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
    pub fn begin(connection: Arc<Connection>) -> Self {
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
