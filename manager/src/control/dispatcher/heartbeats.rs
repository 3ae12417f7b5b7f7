//! Answers heartbeats, which come as separate calls or on one stream for each session.

use std::sync::Arc;

use futures_util::Stream;
use proto::model::NodeId;
use proto::wire::{HeartbeatRequest, HeartbeatResponse};
use raft_store::Store;
use tonic::{Status, Streaming};

use super::registration;
use crate::infra::nodes::liveness::Liveness;
use crate::infra::nodes::sessions::Sessions;
use crate::rules::heartbeat;

pub(super) struct Responder {
    pub(super) store: Store,
    pub(super) sessions: Arc<Sessions>,
    pub(super) liveness: Arc<Liveness>,
}

impl Responder {
    pub(super) async fn answer(
        &self,
        node: &NodeId,
        request: &HeartbeatRequest,
    ) -> Result<HeartbeatResponse, Status> {
        if request.leaving {
            registration::leave(&self.store, node, &request.session_id).await?;
            return Ok(HeartbeatResponse::default());
        }
        self.sessions.find(node, &request.session_id)?;
        self.record(node, &request.session_id).await
    }

    /// Answers each request until the session of the first one ends.
    pub(super) async fn answer_stream(
        self,
        node: NodeId,
        mut requests: Streaming<HeartbeatRequest>,
    ) -> Result<impl Stream<Item = Result<HeartbeatResponse, Status>> + Send, Status> {
        let first = requests
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("the stream has no heartbeat"))?;
        let session = first.session_id.clone();
        let session_ended = self.sessions.open_heartbeat_stream(&node, &session)?;
        Ok(async_stream::try_stream! {
            let mut session_ended = std::pin::pin!(session_ended.cancelled());
            let mut next = Some(first);
            while let Some(request) = next {
                if request.leaving || request.session_id != session {
                    Err(Status::invalid_argument("call Heartbeat to leave, or for another session"))?;
                }
                yield self.record(&node, &session).await?;
                next = tokio::select! {
                    biased;
                    () = &mut session_ended => Err(Status::unavailable("the session has ended: register again")),
                    request = requests.message() => request,
                }?;
            }
        })
    }

    async fn record(&self, node: &NodeId, session: &str) -> Result<HeartbeatResponse, Status> {
        // The access guard checks a stream only when it opens.
        if self.store.view().node(node).is_none() {
            return Err(Status::permission_denied("the node was removed from the swarm"));
        }
        self.liveness.record(node);
        registration::answer(&self.store, &self.sessions, node, session).await;
        let view = self.store.view();
        Ok(HeartbeatResponse {
            period: heartbeat::next(&view, self.store.clock().now()).try_into().ok(),
            leader_time: self.liveness.leader_time().map(Into::into),
            reconnect_window: heartbeat::reconnect_window(&view).try_into().ok(),
        })
    }
}
