//! The certificates of routes, and their issuers. See `docs/internals/routes.md`.

use std::time::SystemTime;

use super::{DataId, HostName, IssuerId, Meta, Sensitive};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcmeConfig {
    /// Empty: nothing is ordered.
    pub email: String,
    /// Empty: Let's Encrypt.
    pub directory: String,
    /// PEM. Empty: the managers verify the directory with their machines' roots.
    pub directory_roots: String,
}

impl AcmeConfig {
    /// `None` while ACME is switched off.
    pub fn directory_url(&self) -> Option<&str> {
        const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
        let url = if self.directory.is_empty() { LETS_ENCRYPT } else { &self.directory };
        (!self.email.is_empty()).then_some(url)
    }
}

/// The internal CA, or an ACME account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issuer {
    pub id: IssuerId,
    pub meta: Meta,
    /// The root certificate in PEM, or the URL of the account.
    pub identity: String,
    pub key_pem: Sensitive<String>,
}

impl Issuer {
    /// The id of the internal CA.
    pub const INTERNAL: &str = "internal";
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostCertificate {
    pub id: HostName,
    pub meta: Meta,
    /// It is served until its successor is issued.
    pub issued: Option<IssuedCertificate>,
    pub order: Option<CertificateOrder>,
    pub failure: Option<CertificateFailure>,
}

impl HostCertificate {
    pub fn new(id: HostName) -> Self {
        Self { id, meta: Meta::default(), issued: None, order: None, failure: None }
    }

    /// The order, unless it waits for its next attempt.
    pub fn active_order(&self) -> Option<&CertificateOrder> {
        self.order.as_ref().filter(|_| self.failure.as_ref().is_none_or(|failure| failure.retry_at.is_none()))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CertificateSource {
    #[default]
    Internal,
    /// The version of a secret.
    Secret(DataId),
    /// The URL of a directory.
    Acme(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuedCertificate {
    pub source: CertificateSource,
    /// The chain and its key.
    pub pem: Sensitive<Vec<u8>>,
    pub not_before: SystemTime,
    pub not_after: SystemTime,
}

impl IssuedCertificate {
    pub fn renew_at(&self) -> SystemTime {
        self.not_after - self.not_after.duration_since(self.not_before).unwrap_or_default() / 3
    }
}

/// An ACME order (RFC 8555).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateOrder {
    pub directory: String,
    pub key_pem: Sensitive<String>,
    /// Empty until the CA has accepted the order.
    pub url: String,
    /// The answer to the HTTP-01 challenge, once the CA has set one.
    pub key_authorization: String,
}

impl CertificateOrder {
    pub fn source(&self) -> CertificateSource {
        CertificateSource::Acme(self.directory.clone())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateFailure {
    pub source: CertificateSource,
    pub reason: String,
    /// The attempts that the CA has refused. They count against its limits.
    pub refusals: u32,
    /// The attempts that the CA has not answered.
    pub outages: u32,
    /// `None` during the next attempt, or if there will be none.
    pub retry_at: Option<SystemTime>,
    /// The version of the swarm's settings. Newer ones are tried at once.
    pub cluster_version: u64,
}
