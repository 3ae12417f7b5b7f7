//! Gets a certificate from its source, as far as that is possible within a transaction.

use std::time::SystemTime;

use identity::{PrivateKey, web};
use proto::model::{
    CertificateFailure, CertificateOrder, CertificateSource as Source, HostCertificate, HostName,
    IssuedCertificate, Issuer, Sensitive,
};
use raft_store::Transaction;

use crate::network::routes::bundle::read_certificate;
use crate::network::routes::settings::cluster_version;

enum Obtained {
    Certificate(IssuedCertificate),
    Order(CertificateOrder),
}

/// Records a new certificate, a new order, or the reason why there is neither.
pub(super) fn obtain(
    tx: &mut Transaction,
    certificate: &mut HostCertificate,
    source: Source,
    now: SystemTime,
) {
    match from_source(tx, &certificate.id, &source, now) {
        Ok(Obtained::Certificate(issued)) => {
            certificate.issued = Some(issued);
            certificate.failure = None;
        }
        Ok(Obtained::Order(order)) => {
            certificate.order = Some(order);
            // The counts stay, so that the pauses keep growing if this order fails too.
            if let Some(failure) = &mut certificate.failure {
                failure.retry_at = None;
            }
        }
        Err(error) => {
            certificate.failure = Some(CertificateFailure {
                source,
                reason: error.to_string(),
                cluster_version: cluster_version(tx),
                ..CertificateFailure::default()
            });
        }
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
            ..CertificateOrder::default()
        })),
        Source::Secret(id) => {
            let secret = tx.data_objects().get(id).ok_or("the secret was removed")?;
            Ok(Obtained::Certificate(read_certificate(host, source.clone(), secret.spec.data.expose())?))
        }
        Source::Internal => {
            let ca = internal_ca(tx, now)?;
            let ca_key = PrivateKey::from_pem(ca.key_pem.expose())?;
            let pem = web::sign(&ca.identity, &ca_key, host.as_str(), now)?;
            Ok(Obtained::Certificate(read_certificate(host, Source::Internal, pem.as_bytes())?))
        }
    }
}

/// The first internal name creates the CA. A root that is not valid yet is signed again, with the same name
/// and key.
fn internal_ca(tx: &mut Transaction, now: SystemTime) -> Result<Issuer, web::Error> {
    let name = format!("Routes of swarm {}", tx.cluster().map_or("", |cluster| cluster.id.as_str()));

    if let Some(stored) = tx.issuers().by_name(Issuer::INTERNAL) {
        let mut ca = Issuer::clone(stored);
        if now < web::valid_from(&ca.identity)? {
            ca.identity = web::new_root(&PrivateKey::from_pem(ca.key_pem.expose())?, &name, now)?;
            tx.update(ca.clone());
        }
        return Ok(ca);
    }

    let key = PrivateKey::generate()?;
    let ca = Issuer {
        id: Issuer::INTERNAL.into(),
        meta: Default::default(),
        identity: web::new_root(&key, &name, now)?,
        key_pem: Sensitive::new(key.expose_pem().into()),
    };
    tx.create(ca.clone());
    Ok(ca)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::routes::fixtures::day;

    #[test]
    fn a_root_from_the_future_is_signed_again_with_its_key() {
        let mut tx = Transaction::trial_on(Default::default(), day(400));
        let early = internal_ca(&mut tx, day(400)).unwrap();
        let corrected = internal_ca(&mut tx, day(35)).unwrap();

        assert!(web::valid_from(&corrected.identity).unwrap() < day(35));
        assert_eq!(corrected.key_pem.expose(), early.key_pem.expose());
    }
}
