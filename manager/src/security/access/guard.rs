//! Checks every call before it gets to its service.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use futures_util::FutureExt as _;
use http::header::AUTHORIZATION;
use identity::{Connection, Peer};
use proto::model::{ClusterId, NodeId, Role};
use raft_store::{Actor, Store};
use tonic::Status;

use super::call_limits::{ANONYMOUS_CALL_TIMEOUT, CallLimits};
use super::clients::Clients;
use super::{Denied, Rule, Tokens, caller, check, check_member, request_size};
use crate::cluster::store_wait::until_found;
use crate::security::audit::Audit;

/// A node that is not in the replica may have just been admitted by another manager. Its call waits this long for the
/// replica to catch up.
const REPLICA_LAG: Duration = Duration::from_secs(2);

pub struct Guard {
    store: Store,
    cluster: Arc<ClusterId>,
    limits: CallLimits,
    clients: Clients,
}

impl Guard {
    pub fn new(cluster: ClusterId, tokens: Tokens, audit: Audit) -> Self {
        let (store, limits) = (tokens.store.clone(), CallLimits::default());
        Self {
            store,
            cluster: Arc::new(cluster),
            limits: limits.clone(),
            clients: Clients { tokens, audit, limits },
        }
    }

    /// Passes the request to `serve` if its sender may make the call.
    ///
    /// The checks for clients are boxed, so that the many calls of nodes need no room for them.
    pub async fn call<F>(
        &self,
        mut request: Request,
        serve: impl FnOnce(Request) -> F + Send,
    ) -> Result<Response, Status>
    where
        F: Future<Output = Result<Response, Status>> + Send,
    {
        if request.headers().contains_key(AUTHORIZATION) {
            return self
                .clients
                .call_with_token(request, Box::new(|request| serve(request).boxed()))
                .boxed()
                .await;
        }
        let peer = Peer::of(request.extensions()).clone();
        let _call =
            self.limits.begin(&peer, Connection::of(request.extensions()).and_then(caller::address))?;
        let admitted = self.admit(request.uri().path(), &peer).await;
        let rule = admitted.inspect_err(|denied| tracing::debug!(%denied, "refused a call"))?;
        // A node renews its certificate with the same call with which it has joined.
        let is_renewal = rule.call.role.is_none() && peer != Peer::Anonymous;
        // A manager holds all secrets anyway.
        let is_disclosure = rule.call.discloses.is_some() && peer == Peer::Local;
        let call = async {
            if (rule.call.is_audited && !is_renewal) || is_disclosure {
                return self
                    .clients
                    .call(request, rule.call, None, Box::new(|request| serve(request).boxed()))
                    .boxed()
                    .await;
            }
            if rule.call.role.is_some() {
                // A local client or a manager may write anything, and this call needs no entry.
                request.extensions_mut().insert(Actor::System);
            }
            serve(request_size::check(request).await?).await
        };
        if peer != Peer::Anonymous {
            return call.await;
        }
        let late = |_| Status::deadline_exceeded("the call took too long");
        tokio::time::timeout(ANONYMOUS_CALL_TIMEOUT, call).await.map_err(late)?
    }

    async fn admit(&self, path: &str, peer: &Peer) -> Result<Rule, Denied> {
        let rule = check(path, peer, &self.cluster)?;
        let Peer::Node { id, .. } = peer else { return Ok(rule) };
        if !rule.known {
            return Ok(rule);
        }
        let role = self.role_in_store(id).await;
        if role.is_none() && !self.is_current() {
            return Err(Denied::Unknown(id.clone()));
        }
        check_member(path, rule, id, role).map(|()| rule)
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
