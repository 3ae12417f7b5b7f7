//! Verifies servers that are not nodes, against the CAs that a user or the machine trusts.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme,
};

/// The places at which the distributions have the CAs that the machine trusts.
const SYSTEM_CAS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Finds the file with the CAs that the machine trusts.
pub fn system_cas() -> io::Result<&'static Path> {
    let found = SYSTEM_CAS.into_iter().map(Path::new).find(|path| path.exists());
    found.ok_or_else(|| io::Error::other("this node trusts no CA: install the package ca-certificates"))
}

#[derive(Debug)]
pub struct Verifier {
    /// `None` accepts any certificate.
    trusted: Option<Trusted>,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

impl Verifier {
    /// Trusts these CAs or self-signed certificates. Returns `None` if none of them is usable.
    pub fn trusting(certificates: Vec<CertificateDer<'static>>) -> Option<Arc<Self>> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());

        let provider = Arc::new(ring::default_provider());
        let chains = WebPkiServerVerifier::builder_with_provider(roots.into(), provider).build().ok()?;
        Some(Self::new(Some(Trusted { certificates, chains })))
    }

    /// Like [`trusting`](Self::trusting), for the certificates in a PEM file.
    pub fn from_pem(pem: &[u8]) -> Option<Arc<Self>> {
        let pem = pem.strip_prefix("\u{feff}".as_bytes()).unwrap_or(pem);
        Self::trusting(CertificateDer::pem_slice_iter(pem).map_while(Result::ok).collect())
    }

    /// Accepts any certificate. The server still has to own its key.
    pub fn insecure() -> Arc<Self> {
        Self::new(None)
    }

    fn new(trusted: Option<Trusted>) -> Arc<Self> {
        Arc::new(Self { trusted, algorithms: ring::default_provider().signature_verification_algorithms })
    }

    /// Begins the configuration of a client that uses this verifier.
    pub fn client(self: Arc<Self>) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        ClientConfig::builder_with_provider(ring::default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(self)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(trusted) = &self.trusted else { return Ok(ServerCertVerified::assertion()) };
        match trusted.chains.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            // `openssl req -x509` marks a self-signed certificate as a CA, and webpki refuses that for a server. It has
            // checked the dates before, which have errors of their own.
            Err(rustls::Error::InvalidCertificate(CertificateError::Other(_)))
                if trusted.certificates.iter().any(|known| known == certificate) =>
            {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verdict => verdict,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
