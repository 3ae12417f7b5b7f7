//! The steps that only a node takes: it gets a certificate, and saves it.

use std::time::SystemTime;

use proto::model::Availability;

use super::{Error, connect, fetch_root};
use crate::certificate::{NodeCertificate, NodeIdentity};
use crate::certificate_dir::CertificateDir;
use crate::issuance::{self, CertificateRequest};
use crate::root::RootCertificate;
use crate::token::JoinToken;
use crate::{PrivateKey, tls};

/// The swarm to join, and the settings for it.
#[derive(Clone, Debug)]
pub struct Join {
    /// The address of a manager, as `host:port`.
    pub addr: String,
    pub token: JoinToken,
    pub availability: Availability,
}

/// The new identity of the node. Its id, role and cluster are in `identity.subject()`.
#[derive(Clone, Debug)]
pub struct Joined {
    pub identity: NodeIdentity,
    pub root: RootCertificate,
}

impl Join {
    /// Joins, and writes the identity into `dir`. Each step has a time limit; together they take at most 25 s.
    pub async fn run(&self, dir: &CertificateDir, now: SystemTime) -> Result<Joined, Error> {
        let root = fetch_root(&self.addr, self.token.root_digest()).await?;
        let identity = self.obtain_identity(&root, now).await?;
        let joined = Joined { identity, root };

        let dir = dir.clone();
        let saved = joined.clone();
        let saving = tokio::task::spawn_blocking(move || dir.save(&saved.identity, &saved.root));
        saving.await.map_err(|_| Error::Interrupted)??;
        Ok(joined)
    }

    async fn obtain_identity(&self, root: &RootCertificate, now: SystemTime) -> Result<NodeIdentity, Error> {
        let addr = || self.addr.clone();
        let key = PrivateKey::generate()?;
        let request = key.signing_request()?;
        let channel = connect(&self.addr, tls::anonymous(root)?).await?;
        let certificate_request = CertificateRequest {
            request: &request,
            token: Some(&self.token),
            availability: self.availability,
        };
        let chain = issuance::request_certificate(channel, &certificate_request).await?;

        let unusable = |source| Error::Certificate { addr: addr(), source };
        let certificate = NodeCertificate::from_pem(&chain).map_err(unusable)?;
        root.verify(&certificate, now).map_err(|source| Error::Untrusted { addr: addr(), source })?;
        NodeIdentity::new(certificate, key).map_err(unusable)
    }
}
