//! Checks the certificates that an external CA has signed.
//!
//! The signer has the key of the root, so it could impersonate any node. The checks protect against mistakes: a node
//! must not get another role, id or cluster than the managers decided.

use std::time::SystemTime;

use proto::with_causes;
use rcgen::{PublicKeyData as _, SubjectPublicKeyInfo};
use rustls::pki_types::CertificateDer;

use super::{Authority, first};
use crate::certificate::{self, NodeCertificate, Subject, names_of, role_name};
use crate::root::{self, RootCertificate};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Certificate(#[from] certificate::Error),
    #[error("it has another key than the request")]
    Key,
    #[error("it is for {what} {found:?}; {wanted:?} was asked for")]
    Other { what: &'static str, wanted: String, found: String },
    #[error("it is for the names {found:?}; {wanted:?} were asked for")]
    Names { wanted: Vec<String>, found: Vec<String> },
    #[error("it is a CA certificate")]
    Ca,
    #[error("it is not a CA certificate")]
    NoCa,
    #[error("{0}")]
    Untrusted(String),
    #[error("its subject is encoded differently from the new root's subject")]
    Subject,
}

/// The certificate that was requested.
pub(super) struct ExpectedCertificate<'a> {
    pub(super) authority: &'a Authority,
    pub(super) key: &'a SubjectPublicKeyInfo,
    pub(super) subject: &'a Subject,
}

impl ExpectedCertificate<'_> {
    /// Checks the answer, and returns the chain in PEM: the signed certificate and its issuer. Other certificates in
    /// the answer are ignored, since every certificate must be signed with the key of a root.
    pub(super) fn check(&self, answer: &str, now: SystemTime) -> Result<String, Error> {
        let leaf = pem_text(&first(answer)?);
        let issuer = match &self.authority.instead_of {
            Some(replaced) => replaced.cross_signed.as_str(),
            None => self.authority.root.pem(),
        };
        let chain = format!("{leaf}{}", pem_text(&first(issuer)?));
        let certificate = NodeCertificate::from_pem(&chain)?;
        if certificate::public_key(certificate.split_chain().0)? != self.key.der_bytes() {
            return Err(Error::Key);
        }
        self.check_subject(certificate.subject())?;
        let names = certificate.names();
        let wanted = || names_of(self.subject);
        let is_exact =
            wanted().count() == names.len() && wanted().all(|name| names.iter().any(|n| n == name));
        if !is_exact {
            return Err(Error::Names { wanted: wanted().map(str::to_owned).collect(), found: names });
        }
        if certificate.is_ca() {
            return Err(Error::Ca);
        }
        self.authority.roots().try_for_each(|root| accepted(root, &certificate, self.subject, now))?;
        Ok(chain)
    }

    fn check_subject(&self, found: &Subject) -> Result<(), Error> {
        let wanted = self.subject;
        let parts = [
            ("the role", role_name(wanted.role), role_name(found.role)),
            ("the node", wanted.node.as_str(), found.node.as_str()),
            ("the cluster", wanted.cluster.as_str(), found.cluster.as_str()),
        ];
        match parts.into_iter().find(|(_, wanted, found)| wanted != found) {
            None => Ok(()),
            Some((what, wanted, found)) => {
                Err(Error::Other { what, wanted: wanted.into(), found: found.into() })
            }
        }
    }
}

/// Checks that `root` accepts the certificate both for a client and for a server, since a node may be either.
fn accepted(
    root: &RootCertificate,
    certificate: &NodeCertificate,
    subject: &Subject,
    now: SystemTime,
) -> Result<(), Error> {
    let untrusted = |error: root::Error| Error::Untrusted(with_causes(&error));
    root.verify(certificate, now).map_err(untrusted)?;
    root.verify_server(certificate, subject.node.as_str(), now).map_err(untrusted)
}

/// Returns the certificate of `root` as signed by an external CA, in PEM. Certificates of the root are then used to
/// check that it is valid.
pub(super) fn cross_signed(answer: &str, root: &CertificateDer<'_>) -> Result<String, Error> {
    let signed = first(answer)?;
    let malformed = |_| Error::Certificate(certificate::Error::Malformed);
    let (_, found) = x509_parser::parse_x509_certificate(signed.contents()).map_err(malformed)?;
    let (_, root) = x509_parser::parse_x509_certificate(root).map_err(malformed)?;
    if found.public_key().raw != root.public_key().raw {
        return Err(Error::Key);
    }
    if !found.is_ca() {
        return Err(Error::NoCa);
    }
    // Names are compared byte by byte, which RFC 5280, section 7.1, permits.
    if found.subject().as_raw() != root.subject().as_raw() {
        return Err(Error::Subject);
    }
    Ok(pem_text(&signed))
}

fn pem_text(block: &pem::Pem) -> String {
    pem::encode_config(block, pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF))
}
