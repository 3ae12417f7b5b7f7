//! Checks certificate chains against a set of root certificates.
//!
//! `webpki` checks signatures, validity and names. The subject of a certificate is checked by `verifier`.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;

/// Checks that the chain of a client ends in one of `roots`. Accepts clients without a certificate.
pub(crate) fn client_verifier(roots: Arc<RootCertStore>) -> Arc<dyn ClientCertVerifier> {
    WebPkiClientVerifier::builder_with_provider(roots, provider())
        .allow_unauthenticated()
        .build()
        .expect("a root has at least one anchor and there are no revocation lists")
}

/// Checks that the chain of a server ends in one of `roots`, and that its certificate has the right name.
pub(crate) fn server_verifier(roots: Arc<RootCertStore>) -> Arc<WebPkiServerVerifier> {
    WebPkiServerVerifier::builder_with_provider(roots, provider())
        .build()
        .expect("a root has at least one anchor and there are no revocation lists")
}

pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
