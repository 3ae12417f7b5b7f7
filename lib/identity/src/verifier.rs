//! Checks the subject of the certificate of a peer.
//!
//! `webpki` checks the chain, the dates and the signatures. This module also requires that a server is a manager or
//! the expected node, and that the other side belongs to the same cluster, since one root may serve several
//! clusters in turn.

use std::sync::Arc;

use proto::model::{ClusterId, NodeId, Role};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, OtherError, SignatureScheme};

use crate::certificate::{self, Subject};

#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Subject(#[from] certificate::Error),
    #[error("it is a worker's certificate; a manager's is needed")]
    NotManager,
    #[error("it is a certificate of the cluster {0}")]
    OtherCluster(ClusterId),
    #[error("it is the certificate of another node, {0}")]
    OtherNode(NodeId),
}

impl From<Refusal> for rustls::Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// Used by clients: the server must be a manager, and of `cluster` if that is known.
#[derive(Debug)]
pub(crate) struct ManagerOnly {
    chain: Arc<WebPkiServerVerifier>,
    cluster: Option<ClusterId>,
}

impl ManagerOnly {
    pub(crate) const fn new(chain: Arc<WebPkiServerVerifier>, cluster: Option<ClusterId>) -> Self {
        Self { chain, cluster }
    }
}

fn require_manager(certificate: &CertificateDer<'_>, cluster: Option<&ClusterId>) -> Result<(), Refusal> {
    let subject = Subject::of(certificate)?;
    if subject.role != Role::Manager {
        return Err(Refusal::NotManager);
    }
    require_cluster(subject, cluster)
}

fn require_cluster(subject: Subject, expected: Option<&ClusterId>) -> Result<(), Refusal> {
    match expected {
        Some(expected) if subject.cluster != *expected => Err(Refusal::OtherCluster(subject.cluster)),
        _ => Ok(()),
    }
}

/// Used by the clients of peer streams: the server must be `node` of `cluster`, in either role.
#[derive(Debug)]
pub(crate) struct OneNode {
    pub chain: Arc<WebPkiServerVerifier>,
    pub cluster: ClusterId,
    pub node: NodeId,
}

/// Used by servers: a client has no certificate, or one of `cluster`.
#[derive(Debug)]
pub(crate) struct NodeOrAnonymous {
    chain: Arc<dyn ClientCertVerifier>,
    cluster: ClusterId,
}

impl NodeOrAnonymous {
    pub(crate) fn new(chain: Arc<dyn ClientCertVerifier>, cluster: ClusterId) -> Self {
        Self { chain, cluster }
    }
}

/// Accepts any certificate whose key the server holds.
#[derive(Debug)]
pub(crate) struct AnyServer {
    provider: Arc<CryptoProvider>,
}

impl AnyServer {
    pub(crate) const fn new(provider: Arc<CryptoProvider>) -> Self {
        Self { provider }
    }
}

/// Checks signatures in the same way as the inner verifier `chain`.
macro_rules! signatures_as_the_chain {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            dss: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            self.chain.verify_tls12_signature(message, cert, dss)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            dss: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            self.chain.verify_tls13_signature(message, cert, dss)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.chain.supported_verify_schemes()
        }
    };
}

impl ServerCertVerifier for ManagerOnly {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let verified =
            self.chain.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)?;
        require_manager(end_entity, self.cluster.as_ref())?;
        Ok(verified)
    }

    signatures_as_the_chain!();
}

impl ServerCertVerifier for OneNode {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _dialed: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let subject = Subject::of(end_entity).map_err(Refusal::from)?;
        let role = ServerName::try_from(certificate::role_name(subject.role)).expect("roles are valid names");
        let verified = self.chain.verify_server_cert(end_entity, intermediates, &role, ocsp_response, now)?;

        if subject.node != self.node {
            return Err(Refusal::OtherNode(subject.node).into());
        }
        require_cluster(subject, Some(&self.cluster))?;
        Ok(verified)
    }

    signatures_as_the_chain!();
}

impl ClientCertVerifier for NodeOrAnonymous {
    fn client_auth_mandatory(&self) -> bool {
        self.chain.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.chain.verify_client_cert(end_entity, intermediates, now)?;
        let subject = Subject::of(end_entity).map_err(Refusal::from)?;
        require_cluster(subject, Some(&self.cluster))?;
        Ok(verified)
    }

    signatures_as_the_chain!();
}

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
