//! Checks the secret that holds the swarm's default certificate.

use identity::web::{self, Bundle};
use proto::Clock;
use proto::model::{DataKind, DataObject};
use raft_store::{Tables, Transaction};

use super::certificate_secrets::{self, incomplete_chain};
use super::settings::wall_time;
use crate::error::Error;

/// The name of the secret, and its certificate.
pub(crate) fn find(tables: &Tables) -> Option<(&str, Bundle)> {
    let name = tables.cluster()?.spec.proxy.default_certificate.as_deref()?;
    let version = tables.data_objects().by_name(DataKind::Secret, name)?;
    Some((name, Bundle::from_pem(version.spec.data.expose()).ok()?))
}

/// Says why clients may reject the default certificate.
pub(crate) fn warning(tables: &Tables) -> Option<String> {
    certificate_secrets::warning(tables, tables.cluster()?.spec.proxy.default_certificate.as_deref()?)
}

/// Refuses to make the secret `name` the default certificate unless clients could accept it.
pub(crate) fn check_choice(tx: &Transaction, name: &str) -> Result<(), Error> {
    let version =
        tx.data_objects().by_name(DataKind::Secret, name).ok_or_else(|| Error::not_found("secret", name))?;
    check_content(tx, version).map_err(|reason| refusal("spec.proxy.default_certificate", version, &reason))
}

pub(crate) fn check_version(tx: &Transaction, version: &DataObject) -> Result<(), Error> {
    if !is_default(tx, version) {
        return Ok(());
    }
    check_content(tx, version).map_err(|reason| refusal("spec.data", version, &reason))
}

pub(crate) fn check_unused(tables: &Tables, version: &DataObject) -> Result<(), Error> {
    if !is_default(tables, version) {
        return Ok(());
    }
    Err(Error::Precondition(format!(
        "secret {:?} is the default certificate: run \"swarmctl swarm update --default-certificate none\" first",
        version.name()
    )))
}

fn is_default(tables: &Tables, version: &DataObject) -> bool {
    tables.cluster().is_some_and(|cluster| cluster.spec.proxy.uses(version))
}

fn check_content(tx: &Transaction, version: &DataObject) -> Result<(), web::Error> {
    let next = Bundle::from_pem(version.spec.data.expose())?;
    next.check_usable(wall_time(tx, &Clock::system(), tx.now()))?;

    match (next.missing_issuer, find(tx)) {
        (Some(issuer), Some((_, served))) if served.intermediates.contains(&issuer) => {
            Err(format!("{}: append it, as in fullchain.pem", incomplete_chain(&issuer)).into())
        }
        _ => Ok(()),
    }
}

fn refusal(field: &str, version: &DataObject, reason: &web::Error) -> Error {
    let reason = format!("secret {:?} cannot be the default certificate: {reason}", version.name());
    Error::Refused { field: field.into(), reason }
}
