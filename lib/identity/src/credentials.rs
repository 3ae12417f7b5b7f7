//! The identity that a running node uses at present.
//!
//! All listeners and dialers share one handle. Replacing the identity affects no open connection: each handshake uses
//! the present identity, and a session keeps the one of its handshake.
//!
//! Invariant: the identity, the root and both TLS configurations change together.

use std::sync::Arc;

use proto::model::TlsInfo;
use rustls::{ClientConfig, ServerConfig};
use tokio::sync::watch;

use crate::certificate::{Issuer, NodeIdentity};
use crate::root::RootCertificate;
use crate::tls;

#[derive(Debug)]
pub struct CurrentCredentials {
    identity: NodeIdentity,
    root: RootCertificate,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl CurrentCredentials {
    fn new(identity: NodeIdentity, root: RootCertificate) -> Result<Arc<Self>, tls::Error> {
        let server = tls::server(&identity, &root)?;
        let client = tls::client(&identity, &root)?;
        Ok(Arc::new(Self { identity, root, server, client }))
    }

    pub const fn identity(&self) -> &NodeIdentity {
        &self.identity
    }

    pub const fn root(&self) -> &RootCertificate {
        &self.root
    }

    /// Returns the TLS information that the node reports to managers.
    pub fn tls_info(&self) -> TlsInfo {
        let issuer = Issuer::of_chain(self.identity.certificate().pem());
        let (issuer_subject, issuer_public_key) =
            issuer.map(|issuer| (issuer.subject, issuer.public_key)).unwrap_or_default();
        TlsInfo { trust_root: self.root.pem().as_bytes().to_vec(), issuer_subject, issuer_public_key }
    }

    pub fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.server)
    }

    pub fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.client)
    }
}

#[derive(Clone, Debug)]
pub struct Credentials(Arc<watch::Sender<Arc<CurrentCredentials>>>);

impl Credentials {
    pub fn new(identity: NodeIdentity, root: RootCertificate) -> Result<Self, tls::Error> {
        Ok(Self(Arc::new(watch::Sender::new(CurrentCredentials::new(identity, root)?))))
    }

    pub fn current(&self) -> Arc<CurrentCredentials> {
        Arc::clone(&self.0.borrow())
    }

    /// Makes later handshakes use this identity. After an error nothing has changed.
    pub fn replace(&self, identity: NodeIdentity, root: RootCertificate) -> Result<(), tls::Error> {
        self.0.send_replace(CurrentCredentials::new(identity, root)?);
        Ok(())
    }

    /// Returns a receiver that is notified of each replacement.
    pub fn subscribe(&self) -> watch::Receiver<Arc<CurrentCredentials>> {
        self.0.subscribe()
    }
}
