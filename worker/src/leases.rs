//! This node's part in automatic failovers. See `docs/internals/standbys.md#leases-and-fencing`.
//!
//! The `keeper` runs one role for each lease: `holder` on the node with the live data, and `standby` on the
//! other one. Tasks pass the `gate` before they start. The crate `lease` makes the decisions.
//!
//! Invariant: a lease is on this node's disk before the node acts on it.

mod frames;
mod gate;
mod handover;
mod holder;
mod keeper;
mod record;
mod standby;

use std::sync::Arc;
use std::time::Duration;

use proto::lease::leases_client::LeasesClient;
use proto::lease::{Assignment, SavedLease};
use proto::model::NodeId;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

pub use self::gate::{Gate, Ticket};
use self::keeper::Keeper;
use crate::database::Database;
use crate::peers::Peers;

/// The time for which a daemon that stops keeps trying to disarm a failover.
const DISARM_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct Leases {
    pub gate: Arc<Gate>,
    own: NodeId,
    database: Database,
    peers: Peers,
    session: watch::Sender<Option<Session>>,
    /// Cancelled when the daemon stops.
    stopping: CancellationToken,
    /// Cancelled once the tasks have ended, and the standbys may take over.
    ending_tasks: CancellationToken,
    stopped: CancellationToken,
}

struct Session {
    channel: Channel,
    /// These may be outdated. A change only makes the keeper ask.
    announced: Vec<Assignment>,
}

/// Lends a session's manager to the leases until it is dropped.
pub struct Connected<'a>(&'a Leases);

impl Leases {
    pub fn new(own: NodeId, gate: Gate, database: Database, peers: Peers) -> Self {
        Self {
            gate: Arc::new(gate),
            own,
            database,
            peers,
            session: watch::Sender::default(),
            stopping: CancellationToken::new(),
            ending_tasks: CancellationToken::new(),
            stopped: CancellationToken::new(),
        }
    }

    /// Holds back the tasks of the saved leases at once, and returns the work that lasts until [`Self::stop`].
    pub fn resume(&self, saved: Vec<SavedLease>) -> impl Future<Output = ()> + Send + use<> {
        let keeper = Keeper::new(self.clone(), saved);
        let stopped = self.stopped.clone().drop_guard();
        async move {
            Box::pin(keeper.run()).await;
            drop(stopped);
        }
    }

    pub fn connect(&self, channel: Channel) -> Connected<'_> {
        self.session.send_replace(Some(Session { channel, announced: Vec::new() }));
        Connected(self)
    }

    /// Keeps the failovers armed beyond [`Self::stop`], because the tasks end too.
    pub fn stay_armed(&self) {
        self.ending_tasks.cancel();
    }

    /// Disarms the failovers, so that no task is cut off while the daemon is away. This needs the session and
    /// the peers.
    pub async fn stop(&self) {
        self.stopping.cancel();
        self.stopped.cancelled().await;
    }

    fn manager(&self) -> Option<LeasesClient<Channel>> {
        self.session.borrow().as_ref().map(|session| LeasesClient::new(session.channel.clone()))
    }
}

impl Connected<'_> {
    pub fn announce(&self, assignments: &[Assignment]) {
        self.0.session.send_if_modified(|session| match session {
            Some(session) if session.announced != assignments => {
                session.announced = assignments.to_vec();
                true
            }
            _ => false,
        });
    }
}

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        self.0.session.send_replace(None);
    }
}
