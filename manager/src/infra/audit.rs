//! Makes the entries of the audit log, and writes those that belong to no change of the store. See `docs/internals/access.md`.
//!
//! Invariant: an entry is short, is one line of printable text, and has no value of a secret or an environment variable.

pub(crate) mod rate_limit;
pub(crate) mod rollout_results;
pub(crate) mod tunnel;

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use identity::{Connection, Peer};
use proto::account::AuditEntry;
use proto::account::audit_entry::Outcome;
use proto::model::{NodeId, Token};
use proto::printable;
use raft_store::{Actor, Store};
use tokio::sync::mpsc;
use tonic::{Code, Extensions, Status};

use self::rate_limit::RateLimit;
use crate::infra::caller::{self, Delegate};

const MAX_FIELD_BYTES: usize = 512;
/// A deploy names the changes of all its services.
const MAX_CHANGES_BYTES: usize = 2048;
const MAX_QUEUED: usize = 1024;
/// The time between two commits, so that entries cannot keep the managers busy.
const WRITE_PAUSE: Duration = Duration::from_millis(100);

/// The client for which Docker's API makes a call. The daemon adds it to the request's extensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DockerClient {
    Local { uid: u32 },
    Remote(IpAddr),
}

/// An entry without its result.
#[derive(Clone, Debug)]
pub struct Attempt {
    pub who: String,
    pub from: String,
    pub action: &'static str,
    pub target: String,
    /// The request's arguments that its action and its changes do not show. They begin the detail.
    pub arguments: String,
    /// `None` on a node's own socket.
    address: Option<IpAddr>,
}

impl Attempt {
    /// An action that the leader takes by itself.
    pub fn of_managers(action: &'static str, target: &str) -> Self {
        Self {
            who: "managers".into(),
            from: String::new(),
            action,
            target: target.into(),
            arguments: String::new(),
            address: None,
        }
    }

    pub fn entry(&self, time: SystemTime, outcome: Outcome, detail: &str) -> AuditEntry {
        let cut = |text: &str, bytes| printable::abridged_to(&printable::cell(text), bytes).into_owned();
        let field = |text: &str| cut(text, MAX_FIELD_BYTES);
        let detail_bytes = if outcome == Outcome::Done { MAX_CHANGES_BYTES } else { MAX_FIELD_BYTES };
        let parts = [field(&self.arguments), cut(detail, detail_bytes)];

        AuditEntry {
            time: Some(time.into()),
            who: field(&self.who),
            from: field(&self.from),
            action: self.action.into(),
            target: field(&self.target),
            outcome: outcome.into(),
            detail: Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join("; "),
            rollout: String::new(),
        }
    }
}

#[derive(Clone)]
pub struct Audit {
    store: Store,
    /// The node on which this manager runs.
    own: NodeId,
    queue: mpsc::Sender<AuditEntry>,
    errors: Arc<RateLimit<IpAddr>>,
    /// By client and action. Docker's tools poll for the swarm's settings, which contain the join tokens.
    disclosures: Arc<RateLimit<(String, &'static str)>>,
    /// By client, task and port. A browser's connections through a port forward must not displace other entries.
    connections: Arc<RateLimit<String>>,
}

impl Audit {
    /// The future writes the queued entries.
    pub fn new(store: Store, own: NodeId) -> (Self, impl Future<Output = ()> + Send + use<>) {
        let (queue, queued) = mpsc::channel(MAX_QUEUED);
        let errors = Arc::new(RateLimit::new(20, Duration::from_secs(1)));
        let disclosures = Arc::new(RateLimit::new(20, Duration::from_secs(600)));
        let connections = Arc::new(RateLimit::new(1, Duration::from_secs(600)));
        (Self { store: store.clone(), own, queue, errors, disclosures, connections }, write(store, queued))
    }

    /// Describes the sender of a request with these extensions.
    pub fn attempt(&self, extensions: &Extensions, action: &'static str) -> Attempt {
        let (view, connection) = (self.store.view(), Connection::of(extensions));
        let name = |id: &NodeId| view.node(id).map_or(id.as_str(), |node| node.name()).to_owned();
        let who =
            match (extensions.get::<Arc<Token>>(), Peer::of(extensions), connection.and_then(|it| it.uid)) {
                (Some(token), ..) if extensions.get::<Delegate>().is_some() => token.name.clone(),
                (Some(token), ..) => format!("{} {}", token.kind_name(), token.name),
                (_, Peer::Node { id, .. }, _) => format!("node {}", name(id)),
                (_, Peer::Local, Some(uid)) => user(uid),
                (_, Peer::Local, None) => match extensions.get() {
                    Some(DockerClient::Local { uid }) => format!("{} via Docker API", user(*uid)),
                    Some(DockerClient::Remote(_)) => "TLS client via Docker API".into(),
                    None => "Docker API".into(),
                },
                (_, Peer::Anonymous, _) => "anonymous".into(),
            };
        let address = match extensions.get() {
            Some(DockerClient::Remote(address)) => Some(*address),
            _ => connection.and_then(caller::address),
        };
        let from = address
            .filter(|it| !it.is_loopback())
            .map_or_else(|| name(&self.own), |address| address.to_string());
        Attempt {
            who,
            from,
            action,
            target: String::new(),
            arguments: String::new(),
            address: address.map(identity::listener::address_group),
        }
    }

    pub fn record(&self, attempt: &Attempt, outcome: Outcome, detail: &str) {
        // Errors leave half of the queue to execs.
        if outcome != Outcome::Done && self.queue.capacity() < MAX_QUEUED / 2 {
            return;
        }
        if self.queue.try_send(attempt.entry(self.store.clock().now(), outcome, detail)).is_err() {
            tracing::warn!(attempt.who, attempt.action, "cannot write the audit log: an entry is lost");
        }
    }

    /// Records that a client has read a secret of the swarm.
    pub fn record_disclosure(&self, attempt: Attempt, action: &'static str) {
        if self.disclosures.admit((format!("{}@{}", attempt.who, attempt.from), action)) {
            self.record(&Attempt { action, ..attempt }, Outcome::Done, "read");
        }
    }

    /// Records a connection to a task, unless the log has a recent one that is the same.
    pub fn record_connection(&self, attempt: &Attempt, detail: &str) {
        let connection = format!("{}@{} {} {detail}", attempt.who, attempt.from, attempt.target);
        if !self.connections.is_exhausted(&connection) {
            self.connections.admit(connection);
            self.record(attempt, Outcome::Done, detail);
        }
    }

    /// Returns the status for the client. An address that has caused too many errors is told so, and is not recorded.
    pub fn record_error(&self, attempt: &Attempt, status: Status) -> Status {
        let is_refusal = matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated);
        if attempt.address.is_none_or(|address| self.errors.admit(address)) {
            self.record(
                attempt,
                if is_refusal { Outcome::Refused } else { Outcome::Failed },
                &without_value(&status),
            );
        } else if is_refusal {
            return Status::resource_exhausted(format!(
                "too many refused requests from this address: {}",
                status.message()
            ));
        }
        status
    }

    pub fn is_rate_limited(&self, attempt: &Attempt) -> bool {
        attempt.address.is_some_and(|address| self.errors.is_exhausted(&address))
    }
}

fn user(uid: u32) -> String {
    if uid == 0 { "root".into() } else { format!("uid {uid}") }
}

/// The invalid value of a field may be a password.
fn without_value(status: &Status) -> String {
    match proto::field::FieldError::of(status) {
        Some(error) => format!("{}: {}", error.field, error.reason),
        None => status.message().into(),
    }
}

/// Entries wait here while the managers have no quorum.
async fn write(store: Store, mut queued: mpsc::Receiver<AuditEntry>) {
    let (mut entries, mut id) = (Vec::new(), rand::random());
    while !entries.is_empty() || queued.recv_many(&mut entries, MAX_QUEUED).await > 0 {
        let written = store.update_once(&Actor::System, id, |tx| {
            entries.iter().for_each(|entry| tx.audit(entry.clone()));
            Ok::<_, Infallible>(())
        });
        if written.await.is_ok() {
            (entries, id) = (Vec::new(), rand::random());
        }
        tokio::time::sleep(WRITE_PAUSE).await;
    }
}
