//! Checks every call before it gets to its service.
//!
//! Invariant: a handler can write to the store for a client only with the [`Actor`] that it gets here.

use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use futures_util::FutureExt as _;
use http::header::AUTHORIZATION;
use identity::{Connection, Peer};
use proto::model::{ClusterId, NodeId};
use raft_store::{Actor, Store};
use tonic::Status;

use super::bearer::Tokens;
use super::call_limits::{ANONYMOUS_CALL_TIMEOUT, CallLimits};
use super::clients::{Clients, Serve};
use super::denied::Denied;
use super::peers::{self, Standing};
use super::request_size;
use super::rule::Call;
use super::table::Membership;
use crate::infra::audit::Audit;
use crate::infra::caller::{self, Delegate};
use crate::infra::store_wait::until_found;

/// A node that is not in the replica may have just been admitted by another manager. Its call waits this
/// long for the replica to catch up.
const REPLICA_LAG: Duration = Duration::from_secs(2);

pub struct Guard {
    store: Store,
    cluster: ClusterId,
    limits: CallLimits,
    clients: Clients,
}

impl Guard {
    pub fn new(cluster: ClusterId, tokens: Tokens, audit: Audit) -> Self {
        let store = tokens.store.clone();
        let limits = CallLimits::default();
        let clients = Clients { tokens, audit, limits: limits.clone() };
        Self { store, cluster, limits, clients }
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
        if let Some(Delegate(token)) = request.extensions().get().cloned() {
            return self.clients.call_as_delegate(request, token, boxed(serve)).boxed().await;
        }
        if request.headers().contains_key(AUTHORIZATION) {
            return self.clients.call_with_token(request, boxed(serve)).boxed().await;
        }

        let peer = Peer::of(request.extensions()).clone();
        let address = Connection::of(request.extensions()).and_then(caller::address);
        let _permit = self.limits.begin(&peer, address)?;

        let admitted = self.admit(request.uri().path(), &peer).await;
        let call = admitted.inspect_err(|denied| tracing::debug!(%denied, "refused a call"))?;

        let response = async {
            match Handling::of(call, &peer) {
                Handling::Audited => {
                    return self.clients.call(request, call, None, boxed(serve)).boxed().await;
                }
                Handling::Trusted => {
                    request.extensions_mut().insert(Actor::System);
                }
                Handling::Internal => {}
            }
            serve(request_size::check(request).await?).await
        };

        if peer != Peer::Anonymous {
            return response.await;
        }
        match tokio::time::timeout(ANONYMOUS_CALL_TIMEOUT, response).await {
            Ok(response) => response,
            Err(_elapsed) => Err(Status::deadline_exceeded("the call took too long")),
        }
    }

    async fn admit(&self, path: &str, peer: &Peer) -> Result<&'static Call, Denied> {
        let rule = peers::check(path, peer, &self.cluster)?;

        if let Peer::Node { id, .. } = peer
            && rule.membership == Membership::Required
        {
            let standing = self.standing(id).await;
            peers::check_member(path, rule, id, standing)?;
        }
        Ok(rule.call)
    }

    async fn standing(&self, node: &NodeId) -> Standing {
        if let Some(node) = self.store.view().node(node) {
            return Standing::Member(node.role);
        }

        let appearance = until_found(&self.store, |view| view.node(node).map(|node| node.role));
        if let Ok(role) = tokio::time::timeout(REPLICA_LAG, appearance).await {
            return Standing::Member(role);
        }

        // A node stops all its tasks when it hears that it was removed, so the manager must be sure.
        let view = self.store.view();
        let has_leader = self.store.leadership().borrow().leader.is_some();
        let Some(cluster) = view.cluster().filter(|_| has_leader) else { return Standing::Unknown };

        match cluster.replaced_nodes.iter().find(|replaced| replaced.id == *node) {
            Some(replaced) => Standing::Replaced { successor: replaced.successor.clone() },
            None => Standing::Removed,
        }
    }
}

/// The ways to serve the call of an admitted peer.
enum Handling {
    /// With an admin's rights, and with an entry in the audit log.
    Audited,
    /// A local client or a manager may write anything, and this call needs no entry.
    Trusted,
    /// The handler writes nothing on a client's behalf, so it gets no actor.
    Internal,
}

impl Handling {
    fn of(call: &Call, peer: &Peer) -> Self {
        let is_internal = call.role.is_none();
        // A node renews its certificate with the call with which it has joined. Only the join is recorded.
        let is_renewal = is_internal && *peer != Peer::Anonymous;
        // A manager holds all secrets anyway.
        let is_disclosure = call.discloses.is_some() && *peer == Peer::Local;

        if (call.is_audited && !is_renewal) || is_disclosure {
            Self::Audited
        } else if is_internal {
            Self::Internal
        } else {
            Self::Trusted
        }
    }
}

fn boxed<'a, F>(serve: impl FnOnce(Request) -> F + Send + 'a) -> Serve<'a>
where
    F: Future<Output = Result<Response, Status>> + Send + 'a,
{
    Box::new(|request| serve(request).boxed())
}
