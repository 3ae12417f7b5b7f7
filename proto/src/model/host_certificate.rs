//! The certificates of routes, and their issuers. See `docs/internals/routes.md#certificates`.

use std::time::SystemTime;

use super::{DataId, HostName, IssuerId, Meta, Sensitive};

/// The internal CA, or an ACME account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issuer {
    pub id: IssuerId,
    pub meta: Meta,
    /// The root certificate in PEM, or the URL of the account.
    pub identity: String,
    pub key_pem: Sensitive<String>,
    /// The key id of the external account to which an ACME account is bound, or empty.
    pub eab_key_id: String,
}

impl Issuer {
    /// The id of the internal CA.
    pub const INTERNAL: &str = "internal";
    /// The id of the root that will replace the internal CA. It signs nothing yet.
    pub const NEXT_INTERNAL: &str = "internal-next";
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostCertificate {
    pub id: HostName,
    pub meta: Meta,
    /// It is served until its successor is issued.
    pub issued: Option<IssuedCertificate>,
    pub order: Option<CertificateOrder>,
    pub failure: Option<CertificateFailure>,
    /// The oldest first.
    pub retired: Vec<RetiredCertificate>,
}

impl HostCertificate {
    pub fn new(id: HostName) -> Self {
        Self { id, meta: Meta::default(), issued: None, order: None, failure: None, retired: Vec::new() }
    }

    /// The certificates that the CA has yet to revoke.
    pub fn revocations(&self, now: SystemTime) -> impl Iterator<Item = &RetiredCertificate> {
        self.retired.iter().filter(move |retired| retired.must_revoke && now < retired.not_after)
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
    pub renewal: CertificateRenewal,
    /// The issuer's name, if the chain lacks its certificate.
    pub missing_issuer: Option<String>,
}

impl IssuedCertificate {
    pub fn renew_at(&self) -> SystemTime {
        let lifetime = self.not_after.duration_since(self.not_before).unwrap_or_default();
        match self.renewal {
            CertificateRenewal::Regular => self.not_after - lifetime / 3,
            // An operator needs time to repair a renewal that fails.
            CertificateRenewal::Suggested(time) => time.min(self.not_after - lifetime / 4),
            CertificateRenewal::Requested | CertificateRenewal::Revoked => SystemTime::UNIX_EPOCH,
        }
    }
}

/// Decides when a certificate is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateRenewal {
    Regular,
    /// A time in the CA's renewal window (RFC 9773).
    Suggested(SystemTime),
    /// A user has run `route renew`.
    Requested,
    /// A user has run `route revoke`.
    Revoked,
}

impl CertificateRenewal {
    pub fn is_manual(self) -> bool {
        matches!(self, Self::Requested | Self::Revoked)
    }
}

/// An earlier certificate from ACME, which can be revoked until it expires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetiredCertificate {
    pub directory: String,
    pub der: Vec<u8>,
    pub not_after: SystemTime,
    pub must_revoke: bool,
    /// Why the last attempt to revoke it has failed.
    pub failure: Option<CertificateFailure>,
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
    /// The challenge is DNS-01, and lego places the order.
    pub uses_dns: bool,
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
    /// Identifies the settings that have failed. Others are tried at once.
    pub settings_stamp: u64,
    /// The failed order has used DNS-01. The other challenge is tried at once.
    pub uses_dns: bool,
}
