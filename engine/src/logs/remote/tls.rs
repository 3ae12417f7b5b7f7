//! The TLS settings for a destination, from the files that the options name.

use std::io;
use std::path::Path;
use std::sync::Arc;

use proto::log_driver::Tls;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

/// The places at which the distributions have the CAs that the machine trusts.
const SYSTEM_CAS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

pub(super) fn config(tls: &Tls) -> io::Result<Arc<ClientConfig>> {
    let provider = Arc::new(ring::default_provider());
    let trusted = (!tls.skip_verify).then(|| Trusted::read(tls.ca.as_deref(), &provider)).transpose()?;
    let verifier = Arc::new(Verifier { trusted, algorithms: provider.signature_verification_algorithms });
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(io::Error::other)?.dangerous().with_custom_certificate_verifier(verifier);
    let Some((certificate, path)) = &tls.identity else { return Ok(Arc::new(builder.with_no_client_auth())) };
    let chain = certificates("syslog-tls-cert", certificate)?;
    let unusable_key = |reason| unusable("syslog-tls-key", path, reason);
    let key = PrivateKeyDer::from_pem_slice(&read("syslog-tls-key", path)?);
    let key = key.map_err(|_| unusable_key("expected a private key in PEM format"))?;
    let config = builder.with_client_auth_cert(chain, key);
    config.map(Arc::new).map_err(|error| match error {
        rustls::Error::InvalidCertificate(_) => {
            unusable("syslog-tls-cert", certificate, "expected a certificate of X.509 version 3")
        }
        _ => unusable_key("expected the key of syslog-tls-cert"),
    })
}

#[derive(Debug)]
struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

impl Trusted {
    fn read(ca: Option<&Path>, provider: &Arc<CryptoProvider>) -> io::Result<Self> {
        let system = || SYSTEM_CAS.into_iter().map(Path::new).find(|path| path.exists());
        let missing = || io::Error::other("this node trusts no CA: install the package ca-certificates");
        let path = ca.or_else(system).ok_or_else(missing)?;
        let (certificates, mut roots) = (certificates("syslog-tls-ca-cert", path)?, RootCertStore::empty());
        roots.add_parsable_certificates(certificates.iter().cloned());
        let chains = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone()).build();
        let chains =
            chains.map_err(|_| unusable("syslog-tls-ca-cert", path, "it has no usable certificate"))?;
        Ok(Self { certificates, chains })
    }
}

fn certificates(option: &str, path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(option, path)?).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| unusable(option, path, "expected certificates in PEM format"))
}

/// A pipe or a device might never end.
fn read(option: &str, path: &Path) -> io::Result<Vec<u8>> {
    if !path.metadata().is_ok_and(|file| file.is_file() && file.len() <= 4 << 20) {
        return Err(unusable(option, path, "expected a file of at most 4 MiB on this node"));
    }
    std::fs::read(path).map_err(|error| unusable(option, path, &error.to_string()))
}

fn unusable(option: &str, path: &Path, reason: &str) -> io::Error {
    io::Error::other(format!("{option} {path:?}: {reason}"))
}

#[derive(Debug)]
struct Verifier {
    /// `None` with `syslog-tls-skip-verify`. The server still has to own the key of its certificate.
    trusted: Option<Trusted>,
    algorithms: WebPkiSupportedAlgorithms,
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
