//! Dials peers, and accepts their connections.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use identity::Credentials;
use identity::peer_port::{self, Arrival, PeerPort};
use proto::frames;
use proto::model::NodeId;
use proto::peer::{Grant, Hello};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;

use super::rendezvous::Rendezvous;
use super::stream::{PeerStream, Route, Side, read_hello};

const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(10), Duration::from_millis(500));
/// A fresh attempt finds a repaired network sooner than TCP's own retransmissions do.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The head start of each address over the next one.
const STAGGER: Duration = Duration::from_millis(20);
/// The incoming connections whose hello is awaited.
const MAX_ARRIVALS: usize = 128;

/// This node's end of direct connections.
#[derive(Clone)]
pub struct PeerEndpoint {
    pub credentials: Credentials,
    pub port: PeerPort,
    pub listen_addr: SocketAddr,
}

impl PeerEndpoint {
    /// Keeps the port open while a caller waits in `rendezvous`.
    pub(super) async fn listen(&self, rendezvous: &Rendezvous) -> Infallible {
        loop {
            rendezvous.until_busy().await;

            let (sender, arrivals) = mpsc::channel(MAX_ARRIVALS);
            let admitting =
                ReceiverStream::new(arrivals).for_each_concurrent(MAX_ARRIVALS, |arrival| async move {
                    if let Err(error) = admit(rendezvous, arrival).await {
                        tracing::debug!(%error, "refused the connection of another node");
                    }
                });
            tokio::select! {
                never = self.port.listen(self.listen_addr, self.credentials.clone(), sender) => return never,
                () = admitting => {}
                () = rendezvous.until_idle() => {}
            }
        }
    }

    /// Dials all addresses of the peer until a connection completes its handshake.
    pub(super) async fn dial(&self, grant: &Grant, side: Side) -> PeerStream {
        let mut attempts = FuturesUnordered::new();
        for (rank, addr) in (0u32..).zip(grant.addresses.iter().filter_map(|addr| addr.parse().ok())) {
            attempts.push(sleep(STAGGER * rank).then(move |()| self.keep_dialing(addr, grant, side)).boxed());
        }

        match attempts.next().await {
            Some(stream) => stream,
            None => pending().await,
        }
    }

    async fn keep_dialing(&self, addr: SocketAddr, grant: &Grant, side: Side) -> PeerStream {
        let mut pauses = RETRY.build();
        loop {
            match self.dial_once(addr, grant, side).await {
                Ok(stream) => return stream,
                Err(error) => {
                    tracing::debug!(peer = grant.peer_name, %addr, %error, "cannot connect to a peer");
                }
            }
            backoff::sleep(&mut pauses).await;
        }
    }

    pub(super) async fn dial_once(
        &self,
        addr: SocketAddr,
        grant: &Grant,
        side: Side,
    ) -> io::Result<PeerStream> {
        let peer = NodeId::from(grant.peer_id.as_str());
        let bytes = timeout(DIAL_TIMEOUT, peer_port::dial(&self.credentials, &peer, addr)).await??;

        let mut stream = PeerStream::new(bytes, Route::Direct);
        stream.send_now(&frames::encode(&Hello { grant_id: grant.id.clone(), ..Hello::default() })).await?;
        stream.handshake(side).await
    }
}

async fn admit(rendezvous: &Rendezvous, Arrival { node, mut stream }: Arrival) -> io::Result<()> {
    // A node without any grant must not occupy a place by withholding its hello.
    if !rendezvous.expects(node.as_str()) {
        return Err(io::Error::other(format!("this node has no grant for node {node}")));
    }

    let hello = Hello { caller_id: node.to_string(), ..read_hello(&mut stream).await? };
    rendezvous.deliver(&hello, PeerStream::new(stream, Route::Direct))
}
