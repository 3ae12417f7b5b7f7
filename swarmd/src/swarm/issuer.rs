//! Gets this node's next certificate: from any manager, as long as the current certificate is valid.
//!
//! Outside of its validity, the other managers refuse this node. A manager then signs for itself, with the root key
//! in its own replica. So a swarm recovers even if all its managers were off for too long.
//!
//! This machine's clock decides whether the certificate has expired, and it may be wrong. So the new certificate is
//! also valid at all times at which the old one was.

use futures_util::TryFutureExt as _;
use identity::issuance::{Certify, Error, Managers};
use identity::{Credentials, Signers, readmission};
use proto::Clock;
use proto::model::Role;
use raft_store::Store;
use tokio::sync::watch;

use super::Published;

pub struct Issuer {
    /// The managers on other nodes.
    pub others: Managers,
    /// The manager on this node, which is asked last, and only while it runs.
    pub local: Managers,
    pub credentials: Credentials,
    pub published: watch::Receiver<Published>,
    pub clock: Clock,
}

impl Issuer {
    async fn sign_own(&self, store: &Store, request: &str) -> Result<String, Error> {
        let current = self.credentials.current();
        let certificate = current.identity().certificate();
        let (node, view) = (certificate.subject().node.clone(), store.view());
        if view.node(&node).is_none_or(|known| known.role != Role::Manager) {
            return Err(Error::Refused("as far as is known here, this node is no manager any more".into()));
        }
        // External CAs refuse an expired certificate, but some accept clients without one.
        let signers = Signers::anonymous(self.clock.clone());
        let start = certificate.validity().not_before;
        let now = self.clock.now();
        let time = start.min(now)..start.max(now);
        let signed = manager::manager_certificate::issue(&view, node, &signers, request, time).await;
        signed.map_err(|error| Error::Refused(error.to_string()))
    }
}

impl Certify for Issuer {
    async fn issue(&self, request: &str) -> Result<String, Error> {
        let validity = self.credentials.current().identity().certificate().validity();
        let store = self.published.borrow().store.clone();
        match store {
            Some(store) if !validity.contains(self.clock.now()) => self.sign_own(&store, request).await,
            Some(_) => self.others.issue(request).or_else(|_| self.local.issue(request)).await,
            None => self.others.issue(request).await,
        }
    }

    async fn readmission(&self) -> Option<String> {
        readmission::fetch(&self.others.addresses(), &self.credentials.current()).await
    }
}
