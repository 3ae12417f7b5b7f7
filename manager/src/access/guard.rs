//! Checks every call before it gets to its service.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use identity::{Connection, Peer};
use proto::model::{ClusterId, NodeId, Role};
use raft_store::Store;
use tonic::Status;

use super::call_limits::{ANONYMOUS_CALL_TIMEOUT, CallLimits};
use super::{Denied, caller, check, check_member};
use crate::store_wait::until_found;

/// A node that is not in the replica may have just been admitted by another manager. Its call waits this long for the
/// replica to catch up.
const REPLICA_LAG: Duration = Duration::from_secs(2);

pub struct Guard {
    store: Store,
    cluster: Arc<ClusterId>,
    limits: CallLimits,
}

impl Guard {
    pub fn new(store: Store, cluster: ClusterId) -> Self {
        Self { store, cluster: Arc::new(cluster), limits: CallLimits::default() }
    }

    /// Passes the request to `serve` if its sender may make the call.
    pub async fn call<F>(
        &self,
        request: Request,
        serve: impl FnOnce(Request) -> F,
    ) -> Result<Response, Status>
    where
        F: Future<Output = Result<Response, Status>>,
    {
        let peer = Peer::of(request.extensions()).clone();
        let _call =
            self.limits.begin(&peer, Connection::of(request.extensions()).and_then(caller::address))?;
        if let Err(denied) = self.admit(request.uri().path(), &peer).await {
            tracing::debug!(%denied, "refused a call");
            return Err(denied.into());
        }
        let call = serve(request);
        if peer != Peer::Anonymous {
            return call.await;
        }
        let late = |_| Status::deadline_exceeded("the call took too long");
        tokio::time::timeout(ANONYMOUS_CALL_TIMEOUT, call).await.map_err(late)?
    }

    async fn admit(&self, path: &str, peer: &Peer) -> Result<(), Denied> {
        let rule = check(path, peer, &self.cluster)?;
        let Peer::Node { id, .. } = peer else { return Ok(()) };
        if !rule.known {
            return Ok(());
        }
        let role = self.role_in_store(id).await;
        if role.is_none() && !self.is_current() {
            return Err(Denied::Unknown(id.clone()));
        }
        check_member(path, rule, id, role)
    }

    /// Returns whether a node that is not in the replica was certainly removed from the swarm. A manager without a
    /// leader or without data does not know that, and a node stops all its tasks when it gets this answer.
    fn is_current(&self) -> bool {
        self.store.view().cluster().is_some() && self.store.leadership().borrow().leader.is_some()
    }

    async fn role_in_store(&self, node: &NodeId) -> Option<Role> {
        if let Some(node) = self.store.view().node(node) {
            return Some(node.role);
        }
        let appearance = until_found(&self.store, |view| view.node(node).map(|node| node.role));
        tokio::time::timeout(REPLICA_LAG, appearance).await.ok()
    }
}
