//! Sends requests to nodes: subscriptions to logs, questions of a diagnosis, and tunnels. See `docs/internals/node-requests.md`.
//!
//! A request travels on the node's stream in the [`Registry`]. The node replies with a call of its own, which finds the
//! waiting caller in a [`Pending`]. The content of requests and replies is left to `logbroker`, `diagnosis` and `tunnels`.
//!
//! Invariant: only the node that got a request can reply to it.

mod exec_gate;
pub(crate) mod exec_request;
mod pending;
mod registry;
mod token_header;
mod tunnels;

use std::sync::Arc;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use proto::model::{AccessRole, Token};
use proto::requests::{Chunk, NodeRequest, TokenIds, WatchRequest, node_requests_server};
use proto::tunnel::MAX_CHECKED_TOKENS;
use raft_store::Store;
use tonic::{Request, Response, Status, Streaming};

pub use pending::{Pending, Ticket};
pub use registry::{Registry, Scope};
pub use tunnels::{Events, MAX_MESSAGE_BYTES, Tunnels};

use self::exec_gate::ExecGate;
use crate::infra::audit::Audit;
use crate::infra::audit::tunnel::Recording;
use crate::infra::caller;
use crate::infra::chunks::Chunks;
use crate::infra::nodes::sessions::Sessions;
use crate::rules::rights::valid_token;

/// The reason why a node has not replied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// The node has no stream open here.
    NotConnected,
    /// The node has too many requests already.
    Busy,
    TimedOut,
}

pub struct NodeRequests {
    pub store: Store,
    pub sessions: Arc<Sessions>,
    pub registry: Arc<Registry>,
    pub tunnels: Arc<Tunnels>,
    pub audit: Audit,
}

#[compile_once::async_trait]
impl node_requests_server::NodeRequests for NodeRequests {
    type WatchStream = BoxStream<'static, Result<NodeRequest, Status>>;
    type AcceptStream = Chunks;
    type OpenStream = Chunks;

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let node = caller::node_id(&request)?;
        let ended = self.sessions.find(&node, &request.get_ref().session_id)?;
        let requests = self.registry.listen(node, Scope::All, ended);
        Ok(Response::new(requests.map_ok(|kind| NodeRequest { kind: Some(kind) }).boxed()))
    }

    async fn accept(&self, request: Request<Streaming<Chunk>>) -> Result<Response<Chunks>, Status> {
        let node = caller::node_id(&request)?;
        self.tunnels.accept(&node, request.into_inner()).await.map(Response::new)
    }

    async fn open(&self, mut request: Request<Streaming<Chunk>>) -> Result<Response<Chunks>, Status> {
        let first = tunnels::first_chunk(request.get_mut()).await?;
        let attempt = self.audit.attempt(request.extensions(), "access to a task or node");
        caller::check_node(request.extensions(), &first.target)
            .map_err(|refusal| self.audit.record_error(&attempt, refusal))?;

        let is_relayed = caller::is_relayed(&request, tunnels::RELAYED);
        let recording = (!is_relayed)
            .then(|| Recording::new(self.audit.clone(), self.audit.attempt(request.extensions(), "")));

        let grant = caller::grant(&request);
        let gate =
            (grant.role < AccessRole::Admin).then(|| ExecGate { grant, audit: self.audit.clone(), attempt });

        // A delegate's token is not in the store.
        let token = request.extensions().get::<Arc<Token>>().map(|token| token.id.clone());
        let token = token.filter(|_| request.extensions().get::<caller::Delegate>().is_none());
        self.tunnels.open(&first, request.into_inner(), recording, gate, token).await.map(Response::new)
    }

    async fn find_revoked(&self, request: Request<TokenIds>) -> Result<Response<TokenIds>, Status> {
        let TokenIds { mut ids } = request.into_inner();
        if ids.len() > MAX_CHECKED_TOKENS {
            return Err(Status::invalid_argument(format!(
                "at most {MAX_CHECKED_TOKENS} tokens fit into one call"
            )));
        }

        let is_invalid = |id: &String| {
            let view = self.store.view();
            valid_token(&view, &id.as_str().into(), self.store.wall_clock().now())
                .is_none_or(|it| it.is_suspended)
        };
        // This manager may not know a new token yet.
        if ids.iter().any(is_invalid) {
            self.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;
        }
        ids.retain(is_invalid);
        Ok(Response::new(TokenIds { ids }))
    }
}

#[cfg(test)]
mod tests {
    use proto::requests::node_requests_client::NodeRequestsClient;
    use proto::requests::node_requests_server::NodeRequestsServer;
    use tonic::Code;

    use super::*;
    use crate::fixtures::{node_id, store};
    use crate::infra::caller::OnlyNode;
    use crate::infra::nodes::fixtures;

    #[tokio::test]
    async fn a_delegate_opens_tunnels_only_to_its_node() {
        let store = store().await;
        let (audit, _writer) = Audit::new(store.clone(), node_id(1));
        let service = NodeRequests {
            store: store.clone(),
            sessions: Arc::default(),
            registry: Arc::default(),
            tunnels: fixtures::tunnels(&store),
            audit,
        };
        let mut client = NodeRequestsClient::new(NodeRequestsServer::new(service));

        // Neither node exists, so a permitted request fails later.
        for (target, code) in [("node2", Code::NotFound), ("node3", Code::PermissionDenied)] {
            let first = Chunk { target: target.into(), ..Chunk::default() };
            let mut request = Request::new(futures_util::stream::iter([first]));
            request.extensions_mut().insert(OnlyNode(node_id(2)));

            assert_eq!(client.open(request).await.unwrap_err().code(), code, "{target}");
        }
    }
}
