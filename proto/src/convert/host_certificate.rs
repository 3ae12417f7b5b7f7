//! Converts the certificates of routes, their issuers and the ACME settings.

use super::scalar::{id, meta_in, meta_out, required, time_in, time_out};
use super::{Error, Within};
use crate::model::{
    AcmeConfig, CertificateFailure, CertificateOrder, CertificateSource, HostCertificate, IssuedCertificate,
    Issuer, Sensitive,
};
use crate::{route, wire};

impl From<wire::AcmeConfig> for AcmeConfig {
    fn from(wire::AcmeConfig { email, directory, directory_roots }: wire::AcmeConfig) -> Self {
        Self { email, directory, directory_roots }
    }
}

impl From<AcmeConfig> for wire::AcmeConfig {
    fn from(AcmeConfig { email, directory, directory_roots }: AcmeConfig) -> Self {
        Self { email, directory, directory_roots }
    }
}

impl TryFrom<route::Issuer> for Issuer {
    type Error = Error;

    fn try_from(issuer: route::Issuer) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", issuer.id)?,
            meta: meta_in(issuer.meta)?,
            identity: issuer.identity,
            key_pem: Sensitive::new(issuer.key_pem),
        })
    }
}

impl From<&Issuer> for route::Issuer {
    fn from(issuer: &Issuer) -> Self {
        Self {
            id: issuer.id.to_string(),
            meta: meta_out(&issuer.meta),
            identity: issuer.identity.clone(),
            key_pem: issuer.key_pem.expose().clone(),
        }
    }
}

impl TryFrom<route::HostCertificate> for HostCertificate {
    type Error = Error;

    fn try_from(certificate: route::HostCertificate) -> Result<Self, Error> {
        let issued = |issued: route::IssuedCertificate| {
            Ok(IssuedCertificate {
                source: source_in(issued.source),
                pem: Sensitive::new(issued.pem),
                not_before: required("not_before", time_in("not_before", issued.not_before)?)?,
                not_after: required("not_after", time_in("not_after", issued.not_after)?)?,
            })
        };
        let order = |route::CertificateOrder { directory, key_pem, url, key_authorization }| {
            CertificateOrder { directory, key_pem: Sensitive::new(key_pem), url, key_authorization }
        };
        let failure =
            |route::CertificateFailure { source, reason, refusals, outages, retry_at, cluster_version }| {
                let source = source_in(source);
                let retry_at = time_in("retry_at", retry_at)?;
                Ok(CertificateFailure { source, reason, refusals, outages, retry_at, cluster_version })
            };
        Ok(Self {
            id: id("host", certificate.host)?,
            meta: meta_in(certificate.meta)?,
            issued: certificate.issued.map(issued).transpose().within("issued")?,
            order: certificate.order.map(order),
            failure: certificate.failure.map(failure).transpose().within("failure")?,
        })
    }
}

impl From<&HostCertificate> for route::HostCertificate {
    fn from(certificate: &HostCertificate) -> Self {
        let issued = |issued: IssuedCertificate| route::IssuedCertificate {
            source: source_out(issued.source),
            pem: issued.pem.into_inner(),
            not_before: time_out(issued.not_before),
            not_after: time_out(issued.not_after),
        };
        let order = |CertificateOrder { directory, key_pem, url, key_authorization }| {
            route::CertificateOrder { directory, key_pem: key_pem.into_inner(), url, key_authorization }
        };
        let failure =
            |CertificateFailure { source, reason, refusals, outages, retry_at, cluster_version }| {
                let source = source_out(source);
                let retry_at = retry_at.and_then(time_out);
                route::CertificateFailure { source, reason, refusals, outages, retry_at, cluster_version }
            };
        Self {
            host: certificate.id.to_string(),
            meta: meta_out(&certificate.meta),
            issued: certificate.issued.clone().map(issued),
            order: certificate.order.clone().map(order),
            failure: certificate.failure.clone().map(failure),
        }
    }
}

/// The store has the id of an issuer or of a secret's version. Only an ACME account has a URL as its id.
fn source_in(id: String) -> CertificateSource {
    match id.as_str() {
        Issuer::INTERNAL => CertificateSource::Internal,
        url if url.contains("://") => CertificateSource::Acme(id),
        _ => CertificateSource::Secret(id.into()),
    }
}

fn source_out(source: CertificateSource) -> String {
    match source {
        CertificateSource::Internal => Issuer::INTERNAL.into(),
        CertificateSource::Secret(version) => version.to_string(),
        CertificateSource::Acme(directory) => directory,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_id_of_a_source_tells_its_kind() {
        for (id, source) in [
            ("internal", CertificateSource::Internal),
            ("https://ca.test/dir", CertificateSource::Acme("https://ca.test/dir".into())),
            ("f2hpk28e", CertificateSource::Secret("f2hpk28e".into())),
        ] {
            assert_eq!(source_in(id.into()), source);
            assert_eq!(source_out(source), id);
        }
    }
}
