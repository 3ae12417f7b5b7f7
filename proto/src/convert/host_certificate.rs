//! Converts the certificates of routes and their issuers.

use super::scalar::{id, meta_in, meta_out, required, time_in, time_out};
use super::{Error, Within};
use crate::model::{
    CertificateFailure, CertificateOrder, CertificateRenewal, CertificateSource, HostCertificate,
    IssuedCertificate, Issuer, RetiredCertificate, Sensitive,
};
use crate::route;

impl TryFrom<route::Issuer> for Issuer {
    type Error = Error;

    fn try_from(issuer: route::Issuer) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", issuer.id)?,
            meta: meta_in(issuer.meta)?,
            identity: issuer.identity,
            key_pem: Sensitive::new(issuer.key_pem),
            eab_key_id: issuer.eab_key_id,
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
            eab_key_id: issuer.eab_key_id.clone(),
        }
    }
}

impl TryFrom<route::HostCertificate> for HostCertificate {
    type Error = Error;

    fn try_from(certificate: route::HostCertificate) -> Result<Self, Error> {
        let retired: Result<_, Error> = certificate.retired.into_iter().map(retired_in).collect();
        Ok(Self {
            id: id("host", certificate.host)?,
            meta: meta_in(certificate.meta)?,
            issued: certificate.issued.map(issued_in).transpose().within("issued")?,
            order: certificate.order.map(order_in),
            failure: certificate.failure.map(failure_in).transpose().within("failure")?,
            retired: retired.within("retired")?,
        })
    }
}

impl From<&HostCertificate> for route::HostCertificate {
    fn from(certificate: &HostCertificate) -> Self {
        Self {
            host: certificate.id.to_string(),
            meta: meta_out(&certificate.meta),
            issued: certificate.issued.clone().map(issued_out),
            order: certificate.order.clone().map(order_out),
            failure: certificate.failure.clone().map(failure_out),
            retired: certificate.retired.iter().cloned().map(retired_out).collect(),
        }
    }
}

fn issued_in(issued: route::IssuedCertificate) -> Result<IssuedCertificate, Error> {
    let renewal = match time_in("renew_at", issued.renew_at)? {
        _ if issued.revoked => CertificateRenewal::Revoked,
        _ if issued.renewal_requested => CertificateRenewal::Requested,
        Some(time) => CertificateRenewal::Suggested(time),
        None => CertificateRenewal::Regular,
    };
    Ok(IssuedCertificate {
        source: source_in(issued.source),
        pem: Sensitive::new(issued.pem),
        not_before: required("not_before", time_in("not_before", issued.not_before)?)?,
        not_after: required("not_after", time_in("not_after", issued.not_after)?)?,
        renewal,
        missing_issuer: issued.missing_issuer,
    })
}

fn issued_out(issued: IssuedCertificate) -> route::IssuedCertificate {
    route::IssuedCertificate {
        source: source_out(issued.source),
        pem: issued.pem.into_inner(),
        not_before: time_out(issued.not_before),
        not_after: time_out(issued.not_after),
        renew_at: match issued.renewal {
            CertificateRenewal::Suggested(time) => time_out(time),
            _ => None,
        },
        renewal_requested: issued.renewal == CertificateRenewal::Requested,
        revoked: issued.renewal == CertificateRenewal::Revoked,
        missing_issuer: issued.missing_issuer,
    }
}

fn order_in(order: route::CertificateOrder) -> CertificateOrder {
    let route::CertificateOrder { directory, key_pem, url, key_authorization, uses_dns } = order;
    CertificateOrder { directory, key_pem: Sensitive::new(key_pem), url, key_authorization, uses_dns }
}

fn order_out(order: CertificateOrder) -> route::CertificateOrder {
    let CertificateOrder { directory, key_pem, url, key_authorization, uses_dns } = order;
    route::CertificateOrder { directory, key_pem: key_pem.into_inner(), url, key_authorization, uses_dns }
}

fn failure_in(failure: route::CertificateFailure) -> Result<CertificateFailure, Error> {
    Ok(CertificateFailure {
        source: source_in(failure.source),
        reason: failure.reason,
        refusals: failure.refusals,
        outages: failure.outages,
        retry_at: time_in("retry_at", failure.retry_at)?,
        settings_stamp: failure.cluster_version,
        uses_dns: failure.uses_dns,
    })
}

fn failure_out(failure: CertificateFailure) -> route::CertificateFailure {
    route::CertificateFailure {
        source: source_out(failure.source),
        reason: failure.reason,
        refusals: failure.refusals,
        outages: failure.outages,
        retry_at: failure.retry_at.and_then(time_out),
        cluster_version: failure.settings_stamp,
        uses_dns: failure.uses_dns,
    }
}

fn retired_in(retired: route::RetiredCertificate) -> Result<RetiredCertificate, Error> {
    Ok(RetiredCertificate {
        directory: retired.directory,
        der: retired.der,
        not_after: required("not_after", time_in("not_after", retired.not_after)?)?,
        must_revoke: retired.must_revoke,
        failure: retired.failure.map(failure_in).transpose().within("failure")?,
    })
}

fn retired_out(retired: RetiredCertificate) -> route::RetiredCertificate {
    route::RetiredCertificate {
        directory: retired.directory,
        der: retired.der,
        not_after: time_out(retired.not_after),
        must_revoke: retired.must_revoke,
        failure: retired.failure.map(failure_out),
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
