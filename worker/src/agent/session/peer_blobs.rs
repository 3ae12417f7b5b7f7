//! Reads the blobs of the swarm's images from their holders, over peer streams.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use engine::services::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use proto::peer::peers_client::PeersClient;
use proto::requests::Blob;
use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;

use crate::peers::{PeerStream, Peers};

/// The time for which a holder may be silent.
const MAX_SILENCE: Duration = Duration::from_secs(15);
/// After a failure, pulls go through the manager for this long. A link may pass a handshake but lose large packets.
const SUSPENSION: Duration = Duration::from_secs(300);
/// The size of a TLS record.
const PART_BYTES: usize = 16 << 10;

#[derive(Clone)]
pub(super) struct PeerBlobs {
    manager: PeersClient<Channel>,
    peers: Peers,
    failed_at: Arc<Mutex<Option<Instant>>>,
}

impl PeerBlobs {
    pub fn new(manager: Channel, peers: Peers) -> Self {
        Self { manager: PeersClient::new(manager), peers, failed_at: Arc::default() }
    }

    /// Returns none if the blob has to be read from the manager, which also explains any refusal.
    pub async fn read(&self, blob: &Blob) -> Option<Bytes> {
        if self.failed_at.lock().is_some_and(|time| time.elapsed() < SUSPENSION) {
            return None;
        }

        let grant = self.manager.clone().order_blob(blob.clone()).await.ok()?.into_inner().grant?;
        let Ok(Ok(holder)) = timeout(MAX_SILENCE, self.peers.connect(&grant)).await else {
            self.suspend();
            return None;
        };

        let blobs = self.clone();
        let broken = move |error| {
            blobs.suspend();
            format!("the stream from node {} has broken: {error}", grant.peer_name)
        };
        Some(stream::try_unfold(holder, next_part).map_ok(Into::into).map_err(broken).boxed())
    }

    fn suspend(&self) {
        *self.failed_at.lock() = Some(Instant::now());
    }
}

async fn next_part(mut holder: PeerStream) -> io::Result<Option<(Vec<u8>, PeerStream)>> {
    let mut part = Vec::with_capacity(PART_BYTES);
    let length = timeout(MAX_SILENCE, holder.read_buf(&mut part)).await??;
    Ok((length > 0).then_some((part, holder)))
}
