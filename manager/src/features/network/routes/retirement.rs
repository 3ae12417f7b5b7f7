//! Remembers a host name's earlier certificates, because a stolen key is useful until its certificate expires.
//!
//! Invariant: a certificate that must be revoked is not forgotten while it is valid.

use std::time::SystemTime;

use identity::web::Bundle;
use proto::model::{
    CertificateRenewal, CertificateSource, HostCertificate, IssuedCertificate, RetiredCertificate,
};

const MAX_RETIRED: usize = 8;

/// Makes `successor` the served certificate.
pub(super) fn replace(certificate: &mut HostCertificate, successor: IssuedCertificate, now: SystemTime) {
    let retired = &mut certificate.retired;
    retired.extend(certificate.issued.as_ref().and_then(retire));
    retired.retain(|retired| now < retired.not_after);
    if retired.len() > MAX_RETIRED
        && let Some(oldest) = retired.iter().position(|retired| !retired.must_revoke)
    {
        retired.remove(oldest);
    }

    certificate.issued = Some(successor);
    certificate.order = None;
    certificate.failure = None;
}

/// Marks all certificates from ACME for revocation, and ends the backoff of earlier attempts.
pub(super) fn revoke_all(certificate: &mut HostCertificate) {
    if let Some(issued) = &mut certificate.issued
        && let Some(retired) = retire(issued)
    {
        certificate.retired.push(retired);
        issued.renewal = CertificateRenewal::Revoked;
    }
    for retired in &mut certificate.retired {
        retired.must_revoke = true;
        retired.failure = None;
    }
}

/// Returns `None` unless the certificate can still be marked for revocation.
fn retire(issued: &IssuedCertificate) -> Option<RetiredCertificate> {
    let CertificateSource::Acme(directory) = &issued.source else { return None };
    if issued.renewal == CertificateRenewal::Revoked {
        return None;
    }
    Some(RetiredCertificate {
        directory: directory.clone(),
        der: Bundle::from_pem(issued.pem.expose()).ok()?.leaf().to_vec(),
        not_after: issued.not_after,
        must_revoke: false,
        failure: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::network::routes::fixtures::{HOST, acme, day, signed};

    #[test]
    fn only_expiry_drops_a_pending_revocation() {
        let mut certificate = HostCertificate::new(HOST.into());
        replace(&mut certificate, signed(acme()), day(20));
        replace(&mut certificate, signed(acme()), day(20));
        revoke_all(&mut certificate);
        revoke_all(&mut certificate);

        for _ in 0..2 * MAX_RETIRED {
            replace(&mut certificate, signed(acme()), day(20));
        }
        assert_eq!(certificate.revocations(day(20)).count(), 2);
        assert_eq!(certificate.retired.len(), MAX_RETIRED);

        replace(&mut certificate, signed(acme()), day(100));
        assert_eq!(certificate.retired, []);
    }
}
