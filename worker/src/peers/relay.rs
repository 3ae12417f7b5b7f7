//! Asks the manager of the latest session to relay a stream.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use parking_lot::Mutex;
use prost::Message as _;
use proto::Dial;
use proto::peer::Grant;
use proto::peer::peers_client::PeersClient;
use proto::requests::Chunk;
use proto::tunnel::Tunnel;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::stream::{PeerStream, Route, Side};

const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(100), Duration::from_secs(1));

#[derive(Clone, Default)]
pub(super) struct Relay(Arc<Mutex<Option<Manager>>>);

struct Manager {
    dial: Arc<dyn Dial>,
    addr: String,
}

impl Relay {
    pub fn set_manager(&self, dial: Arc<dyn Dial>, addr: &str) {
        *self.0.lock() = Some(Manager { dial, addr: addr.to_owned() });
    }

    /// Tries until the peer is ready or the managers refuse.
    pub async fn open(&self, grant: &Grant) -> io::Result<PeerStream> {
        let mut pauses = RETRY.build();
        loop {
            let status = match self.open_once(grant).await {
                Ok(stream) => return Ok(stream),
                Err(status) => status,
            };
            let error = identity::dial::explain(&status);
            if matches!(status.code(), Code::PermissionDenied | Code::FailedPrecondition | Code::NotFound) {
                return Err(io::Error::other(error));
            }

            tracing::debug!(peer = grant.peer_name, error, "the managers cannot relay a stream yet");
            backoff::sleep(&mut pauses).await;
        }
    }

    async fn open_once(&self, grant: &Grant) -> Result<PeerStream, Status> {
        let connection =
            self.new_connection().ok_or_else(|| Status::unavailable("this node has no session"))?;
        let mut client = PeersClient::new(connection);
        let first = Chunk { data: grant.encode_to_vec().into(), ..Chunk::default() };
        let tunnel = Tunnel::open_with(first, |chunks| client.relay(chunks)).await?;

        let stream = PeerStream::new(Box::new(tunnel), Route::Relayed);
        stream.handshake(Side::Chooser).await.map_err(|error| Status::unavailable(error.to_string()))
    }

    /// Each stream has its own connection, so that no keepalive of a command queues behind its data.
    pub fn new_connection(&self) -> Option<Channel> {
        self.0.lock().as_ref().map(|manager| manager.dial.channel(&manager.addr))
    }
}
