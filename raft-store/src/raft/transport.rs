//! Sends the messages of openraft over gRPC, as `swarm.raft.v1`. `service` receives them.
//!
//! Heartbeats, votes and forwarded proposals have a connection of their own, so that they never wait behind entries or
//! a snapshot. Every message names the member that it is for: another member may have taken over the address, and its
//! acknowledgements must not count.

mod acknowledgements;
mod client;
pub(crate) mod incoming_snapshot;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::Dial;
use proto::raft::raft_client::RaftClient;
use tokio::time::Instant;

use self::acknowledgements::Acknowledgements;
pub(crate) use self::acknowledgements::RequestId;
pub(crate) use self::client::Network;
pub(crate) use self::incoming_snapshot::IncomingSnapshots;
use super::membership::Member;
use crate::host::{PeerChannel, dial};
use crate::ids::RaftId;

/// The size limit of a message: enough for one entry of the largest size and its envelope.
pub(crate) const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// The time after which a member that does not answer counts as unreachable.
pub(crate) const SETUP_TIMEOUT: Duration = Duration::from_secs(3);

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ConnectionClass {
    Control,
    Entries,
    Snapshot,
}

struct Connection {
    channel: PeerChannel,
    /// The time of the first message that was not answered yet.
    waiting_since: Option<Instant>,
}

impl Connection {
    fn new(channel: PeerChannel) -> Self {
        Self { channel, waiting_since: None }
    }
}

/// Connections to the other members.
pub(crate) struct Peers {
    dial: Arc<dyn Dial>,
    connections: Mutex<HashMap<(String, ConnectionClass), Connection>>,
    /// The present addresses of the members. The clients in Raft keep the address with which they were made.
    addrs: Mutex<HashMap<RaftId, String>>,
    pub(crate) acknowledgements: Acknowledgements,
}

impl Peers {
    pub(crate) fn new(dial: Arc<dyn Dial>) -> Self {
        Self {
            dial,
            connections: Mutex::default(),
            addrs: Mutex::default(),
            acknowledgements: Acknowledgements::default(),
        }
    }

    pub(crate) fn client(&self, addr: &str, class: ConnectionClass) -> RaftClient<PeerChannel> {
        let channel = self.with_connection(addr, class, |connection| connection.channel.clone());
        RaftClient::new(channel)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Like [`client`](Self::client), with a new connection: one that could not be opened earlier would first report
    /// the old error again.
    pub(crate) fn reconnect(&self, addr: &str, class: ConnectionClass) -> RaftClient<PeerChannel> {
        self.connections.lock().remove(&(addr.into(), class));
        self.client(addr, class)
    }

    /// Notes that a message will be sent whose answer should come soon. If an earlier one was not answered for long,
    /// the connection is replaced: after an interruption, TCP may wait for minutes before it tries again.
    fn expect_answer(&self, addr: &str, class: ConnectionClass) {
        self.with_connection(addr, class, |connection| {
            if connection.waiting_since.is_some_and(|since| since.elapsed() > SETUP_TIMEOUT) {
                *connection = Connection::new(dial(&*self.dial, addr));
            }
            connection.waiting_since.get_or_insert_with(Instant::now);
        });
    }

    fn answered(&self, addr: &str, class: ConnectionClass) {
        self.with_connection(addr, class, |connection| connection.waiting_since = None);
    }

    fn with_connection<T>(
        &self,
        addr: &str,
        class: ConnectionClass,
        look: impl FnOnce(&mut Connection) -> T,
    ) -> T {
        let mut connections = self.connections.lock();
        look(
            connections
                .entry((addr.into(), class))
                .or_insert_with(|| Connection::new(dial(&*self.dial, addr))),
        )
    }

    /// Returns the address of a member, or `known` if it is not known to have changed.
    fn addr(&self, member: RaftId, known: &str) -> String {
        let addrs = self.addrs.lock();
        addrs.get(&member).map_or(known, String::as_str).into()
    }

    /// Takes over the addresses of the members, and drops connections to removed ones.
    pub(crate) fn update_members(&self, members: &[Member]) {
        let addrs = members.iter().map(|member| (member.raft_id, member.addr.clone())).collect();
        *self.addrs.lock() = addrs;
        self.acknowledgements.retain(|raft_id| members.iter().any(|member| member.raft_id == raft_id));
        let mut connections = self.connections.lock();
        connections.retain(|(addr, _), _| members.iter().any(|member| member.addr == *addr));
    }
}

/// Returns whether the request certainly never left this machine.
pub(crate) fn never_sent(status: &tonic::Status) -> bool {
    proto::causes(status).any(|error| error.is::<tonic::ConnectError>())
}
