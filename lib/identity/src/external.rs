//! Gets certificates signed by an external CA, over the CFSSL sign API as SwarmKit does.
//!
//! This module sends requests to the signers and checks their answers. A certificate must be for exactly the requested
//! key, node, role and cluster, and all nodes must accept it. The CA of the manager decides which nodes get one, and
//! configures the signers.
//!
//! The signers are tried in turn until one has signed. A signer that fails is skipped for a while, longer after each
//! failure, so that requests do not wait for it again and again.
//!
//! Invariant: every returned certificate was checked without trusting its signer.

mod backoff;
mod check;
mod endpoint;
mod exchange;
mod message;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use proto::Clock;

use crate::certificate::{self, Subject};
use crate::root::RootCertificate;
use crate::{Credentials, RootCa, cross_sign, csr, tls};

use backoff::Backoff;
pub use check::Error as Flaw;
pub use endpoint::{Endpoint, Error as EndpointError};
pub use exchange::Error as Failure;
use message::SignRequest;

/// The time limit for one signer, from resolving its name to its answer. The same as in SwarmKit.
pub const TIMEOUT: Duration = Duration::from_secs(5);
/// The size limit of an answer. The same as in SwarmKit.
pub const MAX_ANSWER_BYTES: usize = 256 << 10;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Request(#[from] csr::Error),
    #[error("the certificate of the new root is malformed")]
    Root,
    #[error(transparent)]
    Tls(#[from] tls::Error),
    #[error("{0}")]
    Unsigned(Unsigned),
}

/// The reasons why none of the signers has signed.
#[derive(Debug)]
pub struct Unsigned(Vec<(String, String)>);

impl fmt::Display for Unsigned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (url, reason)) in self.0.iter().enumerate() {
            let separator = if i == 0 { "" } else { "; " };
            write!(f, "{separator}external CA {url}: {reason}")?;
        }
        Ok(())
    }
}

/// The external CAs that sign for a root.
#[derive(Clone, Debug)]
pub struct Authority {
    /// The signers, in the order in which they are tried.
    pub endpoints: Vec<Endpoint>,
    pub root: RootCertificate,
    /// The previous root, while `root` replaces it.
    pub instead_of: Option<Replaced>,
}

/// A root that is being replaced.
#[derive(Clone, Debug)]
pub struct Replaced {
    pub root: RootCertificate,
    /// The certificate of the next root, signed by this one, in PEM.
    pub cross_signed: String,
}

impl Authority {
    /// Returns the roots under which a signed certificate must be valid.
    fn roots(&self) -> impl Iterator<Item = &RootCertificate> {
        std::iter::once(&self.root).chain(self.instead_of.as_ref().map(|replaced| &replaced.root))
    }
}

/// A client of external CAs, which authenticates with the certificate of this node.
#[derive(Debug)]
pub struct Signers {
    credentials: Option<Credentials>,
    clock: Clock,
    backoff: Backoff,
}

impl Signers {
    pub fn new(credentials: Credentials, clock: Clock) -> Self {
        Self { credentials: Some(credentials), clock, backoff: Backoff::default() }
    }

    /// Makes a client without a certificate, for signers that do not ask for one.
    pub fn anonymous(clock: Clock) -> Self {
        Self { credentials: None, clock, backoff: Backoff::default() }
    }

    /// Gets the key of `request` (PEM) signed as `subject`. Returns the chain in PEM.
    pub async fn sign(
        &self,
        authority: &Authority,
        request: &str,
        subject: &Subject,
    ) -> Result<String, Error> {
        let key = csr::public_key(request)?;
        let wanted = check::ExpectedCertificate { authority, key: &key, subject };
        let sign_request = SignRequest::node(request, subject);
        self.ask(authority, &sign_request, |answer| wanted.check(answer, self.clock.now())).await
    }

    /// Gets the certificate of `next` signed by the root of `authority`.
    pub async fn cross_sign(&self, authority: &Authority, next: &RootCa) -> Result<String, Error> {
        let root = next.signing_certificate();
        let request = cross_sign::request(&root, next.key()).ok_or(Error::Root)?;
        let sign_request = SignRequest::root(&request, &root).ok_or(Error::Root)?;
        self.ask(authority, &sign_request, |answer| check::cross_signed(answer, &root)).await
    }

    async fn ask(
        &self,
        authority: &Authority,
        sign_request: &SignRequest,
        check: impl Fn(&str) -> Result<String, Flaw>,
    ) -> Result<String, Error> {
        let current = self.credentials.as_ref().map(Credentials::current);
        let identity = current.as_ref().map(|current| current.identity());
        let tls = tls::signer_client(identity, authority.roots())?;
        let mut reasons = Vec::new();
        for endpoint in &authority.endpoints {
            let url = endpoint.to_string();
            if let Some(reason) = self.backoff.current(&url) {
                reasons.push((url, reason));
                continue;
            }
            let answer = exchange::post(endpoint, Arc::clone(&tls), sign_request).await;
            let signed = answer.and_then(|answer| Ok(check(&answer)?));
            self.backoff.record(&url, signed.as_ref().err());
            match signed {
                Ok(signed) => return Ok(signed),
                Err(error) => {
                    tracing::warn!(%url, %error, "a signing request to an external CA has failed");
                    reasons.push((url, error.to_string()));
                }
            }
        }
        Err(Error::Unsigned(Unsigned(reasons)))
    }
}

/// Returns the first certificate of an answer.
fn first(pem: &str) -> Result<pem::Pem, certificate::Error> {
    let parsed = pem::parse(pem).map_err(|error| certificate::Error::Pem(error.to_string()))?;
    if parsed.tag() == "CERTIFICATE" { Ok(parsed) } else { Err(certificate::Error::Malformed) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_signers_and_their_reasons_are_named() {
        let reasons = [("https://a/sign", "no answer within 5s"), ("https://b", "it refused: no")];
        let unsigned = Unsigned(reasons.map(|(url, reason)| (url.into(), reason.into())).into());
        assert_eq!(
            unsigned.to_string(),
            "external CA https://a/sign: no answer within 5s; external CA https://b: it refused: no"
        );
    }
}
