//! Byte streams to other nodes. See `docs/internals/volume-copies.md#peer-streams`.
//!
//! Both nodes dial each other (`direct`), and one also asks its manager for a `relay`. Incoming connections
//! find their caller in the `rendezvous`. This file chooses among the connections.
//!
//! Invariant: a stream leads to the node that its grant names, and that node has a grant with the same id.

mod direct;
mod relay;
mod rendezvous;
mod stream;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use compile_once::compile_once;
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use proto::model::NodeId;
use proto::peer::Grant;
use proto::{ByteStream, Dial};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

pub use self::direct::PeerEndpoint;
pub use self::stream::{PeerStream, Route};

use self::relay::Relay;
use self::rendezvous::Rendezvous;
use self::stream::{Side, read_hello};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// The advantage of direct connections over the relay.
#[derive(Clone, Copy)]
struct HeadStart {
    /// Spares the managers the request for a relay if the peer answers at once.
    before_relay: Duration,
    /// Counts from the moment at which the relay proves that the peer is waiting too. It covers the peer's longest
    /// pause between two dials, and a slow handshake.
    after_relay: Duration,
}

impl HeadStart {
    const USUAL: Self =
        Self { before_relay: Duration::from_millis(200), after_relay: Duration::from_secs(2) };
    /// For a peer whose last stream was relayed.
    const BLOCKED: Self = Self { before_relay: Duration::ZERO, after_relay: Duration::from_millis(100) };
}

#[derive(Debug, thiserror::Error)]
#[error("cannot reach node {peer} directly or through the managers: {reason}")]
pub struct Error {
    peer: String,
    reason: String,
}

#[derive(Clone)]
pub struct Peers {
    own: NodeId,
    endpoint: Option<PeerEndpoint>,
    relay: Relay,
    rendezvous: Rendezvous,
    /// The ids of the peers whose last stream was relayed.
    blocked: Arc<Mutex<HashSet<String>>>,
}

impl Peers {
    pub fn new(own: NodeId, endpoint: Option<PeerEndpoint>) -> Self {
        Self {
            own,
            endpoint,
            relay: Relay::default(),
            rendezvous: Rendezvous::default(),
            blocked: Arc::default(),
        }
    }

    /// Accepts direct connections whenever a stream is expected.
    pub async fn listen(self) -> Infallible {
        match &self.endpoint {
            Some(endpoint) => endpoint.listen(&self.rendezvous).await,
            None => pending().await,
        }
    }

    /// Sets the manager that relays from now on, as `host:port`.
    pub fn relay_through(&self, dial: Arc<dyn Dial>, manager: &str) {
        self.relay.set_manager(dial, manager);
    }

    /// Returns a connection to that manager for one relayed stream.
    pub fn relay_connection(&self) -> Option<Channel> {
        self.relay.new_connection()
    }

    /// Takes a stream that a manager relays to this node. Waits if the grant has not arrived yet.
    pub async fn accept_relayed(&self, mut tunnel: Box<dyn ByteStream>) -> io::Result<()> {
        let hello = read_hello(&mut tunnel).await?;
        timeout(CONNECT_TIMEOUT, self.rendezvous.until_expected(&hello)).await?;
        self.rendezvous.deliver(&hello, PeerStream::new(tunnel, Route::Relayed))
    }

    /// Returns a stream to the peer, which makes the same call.
    #[compile_once]
    pub async fn connect(&self, grant: &Grant) -> Result<PeerStream, Error> {
        let failed = |reason| Error { peer: grant.peer_name.clone(), reason };
        let connecting = async {
            match self.side(grant) {
                Side::Chooser => self.choose(grant).await?.confirm().await,
                Side::Follower => Ok(self.first_ready(grant).await),
            }
        };

        let stream = timeout(CONNECT_TIMEOUT, connecting)
            .await
            .map_err(|_| failed(format!("it has not answered within {} s", CONNECT_TIMEOUT.as_secs())))?
            .map_err(|error| failed(error.to_string()))?;
        tracing::debug!(peer = grant.peer_name, route = %stream.route(), "opened a peer stream");
        Ok(stream)
    }

    /// Like [`connect`](Self::connect), but involves no manager and never gives up.
    #[compile_once]
    pub async fn connect_directly(&self, grant: &Grant) -> PeerStream {
        loop {
            let stream = self.first_ready(grant).await;
            if self.side(grant) == Side::Follower {
                return stream;
            }
            if let Ok(stream) = stream.confirm().await {
                return stream;
            }
        }
    }

    fn side(&self, grant: &Grant) -> Side {
        if self.own.as_str() < grant.peer_id.as_str() { Side::Chooser } else { Side::Follower }
    }

    async fn choose(&self, grant: &Grant) -> io::Result<PeerStream> {
        let was_blocked = self.blocked.lock().contains(&grant.peer_id);
        let head_start = if was_blocked { HeadStart::BLOCKED } else { HeadStart::USUAL };
        let fallback = pin!(async {
            sleep(head_start.before_relay).await;
            let relayed = self.relay.open(grant).boxed().await;
            // The first attempts may be in a long pause by now, so the peer is dialed afresh.
            timeout(head_start.after_relay, self.dial(grant)).await.or(relayed)
        });
        let stream = tokio::select! {
            biased;
            stream = self.first_ready(grant) => stream,
            stream = fallback => stream?,
        };

        self.remember(grant, stream.route());
        Ok(stream)
    }

    fn remember(&self, grant: &Grant, route: Route) {
        let mut blocked = self.blocked.lock();
        if route == Route::Direct {
            blocked.remove(&grant.peer_id);
        } else if blocked.insert(grant.peer_id.clone()) {
            tracing::info!(
                peer = grant.peer_name,
                addresses = grant.addresses.join(" "),
                "there is no direct connection to this node, so the managers relay its data"
            );
        }
    }

    /// Returns the first connection, incoming or outgoing, that completes its handshake.
    async fn first_ready(&self, grant: &Grant) -> PeerStream {
        tokio::select! {
            stream = self.rendezvous.accept(grant, self.side(grant)) => stream,
            stream = self.dial(grant) => stream,
        }
    }

    async fn dial(&self, grant: &Grant) -> PeerStream {
        match &self.endpoint {
            Some(endpoint) => endpoint.dial(grant, self.side(grant)).await,
            None => pending().await,
        }
    }
}
