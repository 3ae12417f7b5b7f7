//! The CA for internal names: creates its root, and replaces that root in two steps.
//!
//! Invariant: two roots never have the same name, so a certificate's issuer tells which root has signed it.

use std::time::SystemTime;

use identity::{PrivateKey, web};
use proto::model::{CertificateSource, IssuedCertificate, Issuer, Sensitive};
use raft_store::{Tables, Transaction};

use crate::error::Error;

/// The roots that clients must trust, in PEM: the current one, and then the next one.
pub(crate) fn roots(tables: &Tables) -> String {
    let issuers = [Issuer::INTERNAL, Issuer::NEXT_INTERNAL].map(|id| tables.issuers().by_name(id));
    issuers.into_iter().flatten().map(|issuer| issuer.identity.as_str()).collect()
}

/// The first internal name creates the CA. A root that is not valid yet is signed again, with the same name
/// and key.
pub(super) fn ensure(tx: &mut Transaction, now: SystemTime) -> Result<Issuer, web::Error> {
    let Some(stored) = tx.issuers().by_name(Issuer::INTERNAL) else {
        return create(tx, Issuer::INTERNAL, now);
    };

    let mut ca = Issuer::clone(stored);
    if now < web::valid_from(&ca.identity)? {
        let name = web::issuer_name(ca.identity.as_bytes())?;
        ca.identity = web::new_root(&PrivateKey::from_pem(ca.key_pem.expose())?, &name, now)?;
        tx.update(ca.clone());
    }
    Ok(ca)
}

/// Creates the next root. A root that is already prepared stays, because some clients may have it.
pub(crate) fn prepare(tx: &mut Transaction, now: SystemTime) -> Result<(), Error> {
    current(tx)?;
    if tx.issuers().by_name(Issuer::NEXT_INTERNAL).is_none() {
        create(tx, Issuer::NEXT_INTERNAL, now).map_err(|error| Error::Internal(error.to_string()))?;
    }
    Ok(())
}

/// Replaces the root with the prepared one. The control loop then signs all certificates again.
pub(crate) fn rotate(tx: &mut Transaction) -> Result<(), Error> {
    let current = current(tx)?;
    let Some(next) = tx.issuers().by_name(Issuer::NEXT_INTERNAL).cloned() else {
        return Err(Error::Precondition(
            "no client trusts a new root yet: run \"swarmctl route ca --prepare\", and give them its output"
                .into(),
        ));
    };

    tx.update(Issuer { identity: next.identity.clone(), key_pem: next.key_pem.clone(), ..current });
    tx.remove(&next.id);
    Ok(())
}

pub(super) fn is_from_former_root(tables: &Tables, issued: &IssuedCertificate) -> bool {
    let Some(ca) = tables.issuers().by_name(Issuer::INTERNAL) else { return false };
    issued.source == CertificateSource::Internal
        && web::issuer_name(issued.pem.expose()).ok() != web::issuer_name(ca.identity.as_bytes()).ok()
}

fn current(tables: &Tables) -> Result<Issuer, Error> {
    let missing = "the swarm has no internal CA yet: the first route with tls=internal creates it";
    let stored =
        tables.issuers().by_name(Issuer::INTERNAL).ok_or_else(|| Error::Precondition(missing.into()))?;
    Ok(Issuer::clone(stored))
}

fn create(tx: &mut Transaction, id: &str, now: SystemTime) -> Result<Issuer, web::Error> {
    let mut name = format!("Routes of swarm {}", tx.cluster().map_or("", |cluster| cluster.id.as_str()));
    if id == Issuer::NEXT_INTERNAL {
        name = format!("{name} ({:08x})", rand::random::<u32>());
    }

    let key = PrivateKey::generate()?;
    let ca = Issuer {
        id: id.into(),
        meta: Default::default(),
        identity: web::new_root(&key, &name, now)?,
        key_pem: Sensitive::new(key.expose_pem().into()),
        eab_key_id: String::new(),
    };
    tx.create(ca.clone());
    Ok(ca)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::network::routes::fixtures::day;

    #[test]
    fn a_root_from_the_future_is_signed_again_with_its_key() {
        let mut tx = Transaction::trial_on(Default::default(), day(400));
        let early = ensure(&mut tx, day(400)).unwrap();
        let corrected = ensure(&mut tx, day(35)).unwrap();

        assert!(web::valid_from(&corrected.identity).unwrap() < day(35));
        assert_eq!(corrected.key_pem.expose(), early.key_pem.expose());
    }
}
