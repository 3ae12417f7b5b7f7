//! The certificate authority of the swarm: gives a new node its first certificate if it shows a join token, and every
//! node its next one.
//!
//! This module decides which nodes get a certificate, and in which role; `identity` makes certificates. Any manager
//! signs, or has an external CA sign (`signer`), before anything is written: a node that is refused leaves no trace.
//!
//! Invariant: a certificate agrees with the store. The role is never taken from the request: a new node gets that of
//! its token, an existing one that of the store.

mod issue;
pub(crate) mod issuer;
pub(crate) mod join_token;
pub mod manager_certificate;
pub(crate) mod rotation;
pub(crate) mod settings;
pub(crate) mod signer;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use identity::{NodeCertificate, Peer, Signers, Subject};
use proto::Clock;
use proto::convert::{Error as Malformed, Within};
use proto::model::{Availability, Certificate, Cluster, Membership, NodeId, NodeState, Role, Sensitive};
use proto::wire::{
    self, GetRootCaCertificateRequest, GetRootCaCertificateResponse, GetUnlockKeyRequest,
    GetUnlockKeyResponse, IssueNodeCertificateRequest, IssueNodeCertificateResponse,
    NodeCertificateStatusRequest, NodeCertificateStatusResponse, ca_server, node_ca_server,
};
use raft_store::{Actor, Store};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use crate::error::{Error, status};
use crate::infra::caller;
use crate::rules::capabilities::DOCKER_CANNOT_MANAGE;
use crate::rules::validate::limits;
use issue::SignedCertificate;
use signer::Signer;

/// The number of requests that are handled at the same time: each costs a signature and an entry of the log.
const MAX_CONCURRENT: usize = 8;
/// The number of requests that may wait for their turn. Further ones are refused.
const MAX_WAITING: usize = 256;
/// The number of attempts to sign a certificate while roles or the root keep changing.
const ATTEMPTS: usize = 8;
/// A signing request for a P-256 key is far smaller.
const MAX_REQUEST_BYTES: usize = 16 * 1024;

#[derive(Clone)]
pub struct Ca {
    store: Store,
    clock: Clock,
    signers: Arc<Signers>,
    /// Requests of nodes. They have a queue of their own, so that a flood of anonymous requests keeps no node from its
    /// next certificate.
    renewals: Arc<RequestQueue>,
    /// Requests of new nodes, which have no certificate yet.
    admissions: Arc<RequestQueue>,
}

/// Limits the number of requests that are handled at the same time, and of those that wait.
struct RequestQueue {
    handled: Semaphore,
    accepted: Semaphore,
}

impl Default for RequestQueue {
    fn default() -> Self {
        Self {
            handled: Semaphore::new(MAX_CONCURRENT),
            accepted: Semaphore::new(MAX_CONCURRENT + MAX_WAITING),
        }
    }
}

impl RequestQueue {
    async fn run<T>(&self, handler: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let busy = || Status::resource_exhausted("too many nodes ask for certificates: try again later");
        let _accepted = self.accepted.try_acquire().map_err(|_| busy())?;
        let _handled = self.handled.acquire().await.map_err(|_| busy())?;
        handler.await
    }
}

impl Ca {
    pub fn new(store: Store, clock: Clock, signers: Arc<Signers>) -> Self {
        Self { store, clock, signers, renewals: Arc::default(), admissions: Arc::default() }
    }

    fn cluster(&self) -> Result<Arc<Cluster>, Status> {
        let missing =
            || Status::unavailable("this manager has not caught up with the swarm yet: ask another");
        self.store.view().cluster().cloned().ok_or_else(missing)
    }

    async fn issue(
        &self,
        actor: &Actor,
        peer: &Peer,
        request: IssueNodeCertificateRequest,
    ) -> Result<NodeId, Status> {
        limits::size("csr", request.csr.len(), MAX_REQUEST_BYTES)?;
        let csr = String::from_utf8(request.csr)
            .map_err(|_| Error::from(Malformed::invalid("csr", "(binary)", "a PEM block")))?;
        match peer {
            Peer::Node { id, .. } => self.renewals.run(self.renew(&Actor::System, id, &csr)).await,
            Peer::Local | Peer::Anonymous => {
                self.admissions.run(self.admit(actor, &csr, &request.token, request.availability)).await
            }
        }
    }

    /// Refuses before the engine has a node, and a manager's certificate that it cannot use.
    fn refuse_docker_as_manager(&self, request: &Request<IssueNodeCertificateRequest>) -> Result<(), Status> {
        let is_new_docker = caller::is_docker(request) && caller::sender(request.extensions()).is_none();
        if is_new_docker && join_token::role_of(&*self.cluster()?, &request.get_ref().token)? == Role::Manager
        {
            return Err(Error::Precondition(format!("this machine {DOCKER_CANNOT_MANAGE}")).into());
        }
        Ok(())
    }

    /// Admits a new node in the role that its token is for.
    async fn admit(
        &self,
        actor: &Actor,
        csr: &str,
        token: &str,
        availability: i32,
    ) -> Result<NodeId, Status> {
        let availability = wire::node_spec::Availability::try_from(availability)
            .map(Availability::from)
            .map_err(|_| Malformed::invalid("availability", availability, "active, pause or drain"))
            .within("request")
            .map_err(Error::from)?;
        let id = NodeId::from_random(rand::random());
        for _ in 0..ATTEMPTS {
            let cluster = self.cluster()?;
            let signed = self.sign(&cluster, &id, join_token::role_of(&cluster, token)?, csr).await?;
            let created = self.store.update(actor, |tx| issue::admit(tx, &signed, token, availability));
            if created.await.map_err(status)? {
                tracing::info!(node = %id, "a node has joined");
                return Ok(id);
            }
        }
        Err(superseded())
    }

    /// Issues the next certificate of a node, in the role that it has now.
    async fn renew(&self, actor: &Actor, id: &NodeId, csr: &str) -> Result<NodeId, Status> {
        for _ in 0..ATTEMPTS {
            let role = issue::node(&self.store.view(), id)?.role;
            let cluster = self.cluster()?;
            let signed = self.sign(&cluster, id, role, csr).await?;
            let updated = self.store.update(actor, |tx| issue::renew(tx, &signed));
            if updated.await.map_err(status)? {
                return Ok(id.clone());
            }
        }
        Err(superseded())
    }

    /// Signs the last request of a node that can no longer ask for itself. Only that node has the key.
    pub(crate) async fn readmit(&self, actor: &Actor, id: &NodeId) -> Result<(), Status> {
        self.store.linearize().await.map_err(|error| status(error.into()))?;
        let node = issue::node(&self.store.view(), id)?;
        let refuse = |reason| Err(Error::Precondition(format!("node {} {reason}", node.name())).into());

        let last = NodeCertificate::from_pem(&String::from_utf8_lossy(&node.certificate.chain));
        let is_valid = last.is_ok_and(|last| last.validity().contains(self.clock.now()));
        if is_valid && node.status.state == NodeState::Ready {
            return refuse("is ready and has a valid certificate, so it needs no readmission");
        }
        if node.has_left() {
            return refuse("has left the swarm and deleted its key: join it again");
        }
        if node.certificate.csr.is_empty() {
            return refuse("has never requested a certificate: start it, since a manager signs its own");
        }

        self.renew(actor, id, &String::from_utf8_lossy(&node.certificate.csr)).await.map(drop)
    }

    /// Signs a certificate, without writing it to the store.
    async fn sign(
        &self,
        cluster: &Cluster,
        id: &NodeId,
        role: Role,
        csr: &str,
    ) -> Result<SignedCertificate, Error> {
        let subject = Subject { node: id.clone(), role, cluster: cluster.id.clone() };
        let lifetime = cluster.spec.ca.node_cert_expiry;
        let signer = Signer::of(cluster)?;
        let chain = signer.sign(&self.signers, csr, &subject, lifetime, self.clock.now()).await?;
        Ok(SignedCertificate::new(cluster, subject, csr, chain))
    }
}

fn superseded() -> Status {
    Status::unavailable("the root certificate or the node's role keeps changing: try again")
}

#[compile_once::async_trait]
impl ca_server::Ca for Ca {
    async fn get_root_ca_certificate(
        &self,
        _: Request<GetRootCaCertificateRequest>,
    ) -> Result<Response<GetRootCaCertificateResponse>, Status> {
        let cluster = self.cluster()?;
        Ok(Response::new(GetRootCaCertificateResponse { certificate: cluster.root_ca.cert.clone() }))
    }

    /// Answers with the newest key, since an operator who writes down an old one could not unlock anything with it.
    /// Without a majority it is the key that this manager knows: the locked managers may be waiting for just that one.
    async fn get_unlock_key(
        &self,
        _: Request<GetUnlockKeyRequest>,
    ) -> Result<Response<GetUnlockKeyResponse>, Status> {
        let _ = self.store.linearize().await;
        let cluster = self.cluster()?;
        let unlock_key = cluster.unlock_key.clone().map(Sensitive::into_inner).unwrap_or_default();
        let version = Some(wire::Version { index: cluster.meta.version });
        Ok(Response::new(GetUnlockKeyResponse { unlock_key, version }))
    }
}

#[compile_once::async_trait]
impl node_ca_server::NodeCa for Ca {
    async fn issue_node_certificate(
        &self,
        request: Request<IssueNodeCertificateRequest>,
    ) -> Result<Response<IssueNodeCertificateResponse>, Status> {
        self.refuse_docker_as_manager(&request)?;
        let peer = Peer::of(request.extensions()).clone();
        let node_id = self.issue(&caller::actor(&request), &peer, request.into_inner()).await?.to_string();
        let node_membership = wire::node_spec::Membership::from(Membership::Accepted).into();
        Ok(Response::new(IssueNodeCertificateResponse { node_id, node_membership }))
    }

    /// A node may get its own certificate only. A new node, which has none yet, authenticates with its node id, which
    /// is as hard to guess as a key.
    async fn node_certificate_status(
        &self,
        request: Request<NodeCertificateStatusRequest>,
    ) -> Result<Response<NodeCertificateStatusResponse>, Status> {
        let node_id = &request.get_ref().node_id;
        if let Peer::Node { id, .. } = Peer::of(request.extensions())
            && id.as_str() != node_id
        {
            return Err(Status::permission_denied("a node may ask for its own certificate only"));
        }
        let view = self.store.view();
        let node = view.node(&node_id.as_str().into()).ok_or_else(|| Error::not_found("node", node_id))?;
        Ok(Response::new(issuance_status(&node.certificate)))
    }
}

fn issuance_status(certificate: &Certificate) -> NodeCertificateStatusResponse {
    let certificate = wire::Certificate::from(certificate);
    NodeCertificateStatusResponse { status: certificate.status.clone(), certificate: Some(certificate) }
}
