//! Gets a certificate from its source, as far as that is possible within a transaction.

use std::time::{Duration, SystemTime};

use identity::{PrivateKey, web};
use proto::model::{
    CertificateFailure, CertificateOrder, CertificateSource as Source, DataId, HostCertificate, HostName,
    IssuedCertificate, Sensitive,
};
use raft_store::{Tables, Transaction};

use crate::features::network::routes::{internal_ca, retirement};
use crate::rules::routes::bundle::read_certificate;
use crate::rules::routes::certificate_secrets::check_successor;
use crate::rules::routes::settings::{cluster_version, uses_dns};

const MAX_POSTPONEMENT: Duration = Duration::from_secs(24 * 3600);

enum Obtained {
    Certificate(IssuedCertificate),
    Order(CertificateOrder),
    /// Clients would reject the new certificate, and still accept the current one.
    Postponed {
        reason: web::Error,
        until: SystemTime,
    },
}

/// Records a new certificate, a new order, or the reason why there is neither.
pub(super) fn obtain(
    tx: &mut Transaction,
    certificate: &mut HostCertificate,
    source: Source,
    now: SystemTime,
) {
    let failure = CertificateFailure {
        source: source.clone(),
        settings_stamp: cluster_version(tx),
        uses_dns: uses_dns(tx, &certificate.id),
        ..CertificateFailure::default()
    };

    match from_source(tx, &certificate.id, &source, now) {
        Ok(Obtained::Certificate(issued)) => retirement::replace(certificate, issued, now),
        Ok(Obtained::Order(order)) => {
            certificate.order = Some(order);
            // The counts stay, so that the pauses keep growing if this order fails too.
            if let Some(failure) = &mut certificate.failure {
                failure.retry_at = None;
            }
        }
        Ok(Obtained::Postponed { reason, until }) => {
            certificate.failure =
                Some(CertificateFailure { reason: reason.to_string(), retry_at: Some(until), ..failure });
        }
        Err(error) => certificate.failure = Some(CertificateFailure { reason: error.to_string(), ..failure }),
    }
}

fn from_source(
    tx: &mut Transaction,
    host: &HostName,
    source: &Source,
    now: SystemTime,
) -> Result<Obtained, web::Error> {
    match source {
        Source::Acme(directory) => Ok(Obtained::Order(CertificateOrder {
            directory: directory.clone(),
            key_pem: Sensitive::new(PrivateKey::generate()?.expose_pem().into()),
            uses_dns: uses_dns(tx, host),
            ..CertificateOrder::default()
        })),
        Source::Secret(id) => copy_secret(tx, host, id, now),
        Source::Internal => {
            let ca = internal_ca::ensure(tx, now)?;
            let ca_key = PrivateKey::from_pem(ca.key_pem.expose())?;
            let pem = web::sign(&ca.identity, &ca_key, host.as_str(), now)?;
            Ok(Obtained::Certificate(read_certificate(host, Source::Internal, pem.as_bytes())?))
        }
    }
}

/// A certificate that clients reject is still better than none.
fn copy_secret(
    tables: &Tables,
    host: &HostName,
    id: &DataId,
    now: SystemTime,
) -> Result<Obtained, web::Error> {
    let secret = tables.data_objects().get(id).ok_or("the secret was removed")?;
    let next = read_certificate(host, Source::Secret(id.clone()), secret.spec.data.expose())?;

    let served = tables.host_certificates().get(host).and_then(|stored| stored.issued.as_ref());
    if let Some(served) = served.filter(|served| (served.not_before..served.not_after).contains(&now))
        && let Err(reason) = check_successor(tables, host, &next, now)
    {
        let turning_points = [next.not_before, served.not_after].into_iter().filter(|time| now < *time);
        return Ok(Obtained::Postponed {
            reason,
            until: turning_points.fold(now + MAX_POSTPONEMENT, Ord::min),
        });
    }
    Ok(Obtained::Certificate(next))
}
