//! Tells the managers that this node has left the swarm, so that they need not wait until they miss its heartbeats.

use std::time::Duration;

use proto::wire::HeartbeatRequest;
use proto::wire::dispatcher_client::DispatcherClient;
use tonic::transport::Channel;

/// The node leaves even if no manager answers.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The last message of a session.
pub(in crate::agent) struct Departure {
    pub(super) dispatcher: DispatcherClient<Channel>,
    pub(super) session_id: String,
}

impl Departure {
    pub async fn announce(self) {
        let Self { mut dispatcher, session_id } = self;
        let call = dispatcher.heartbeat(HeartbeatRequest { session_id, leaving: true });
        if !matches!(tokio::time::timeout(TIMEOUT, call).await, Ok(Ok(_))) {
            tracing::info!("no manager has confirmed that this node has left: it will count as down soon");
        }
    }
}
