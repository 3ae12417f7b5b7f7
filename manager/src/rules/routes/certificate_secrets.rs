//! Keeps a new version of a secret from breaking the routes that use it as their certificate.

use std::time::SystemTime;

use identity::web::{self, Bundle};
use proto::Clock;
use proto::model::{CertificateSource, DataKind, DataObject, HostName, IssuedCertificate, Route};
use raft_store::{Tables, Transaction};

use super::bundle::read_certificate;
use super::settings::wall_time;
use crate::error::Error;

/// Refuses `version` unless all routes can use it. The routes of the stack `except` are about to change, so
/// [`check_deploy`] checks them instead.
pub(crate) fn check_version(
    tx: &Transaction,
    version: &DataObject,
    except: Option<&str>,
) -> Result<(), Error> {
    if version.spec.kind != DataKind::Secret {
        return Ok(());
    }
    tx.routes()
        .iter()
        .filter(|(_, route)| route.secret() == Some(version.name()))
        .filter(|(service, _)| except.is_none() || service.spec.annotations.stack() != except)
        .try_for_each(|(_, route)| check_route(tx, route, version))
}

/// Refuses the versions that `tx` has written, unless the stack's next `routes` can use them.
pub(crate) fn check_deploy(tx: &Transaction, routes: &[&Route]) -> Result<(), Error> {
    routes.iter().try_for_each(|route| match new_version(tx, route) {
        Some(version) => check_route(tx, route, version),
        None => Ok(()),
    })
}

/// The warnings about the versions that `tx` has written.
pub(crate) fn rollout_warnings(tx: &Transaction, routes: &[&Route]) -> Vec<String> {
    routes.iter().filter_map(|route| warning(tx, new_version(tx, route)?.name())).collect()
}

/// The warning after `secret update`, if `version` is served as a certificate.
pub(crate) fn update_warning(tables: &Tables, version: &DataObject) -> Option<String> {
    let default = tables.cluster().and_then(|cluster| cluster.spec.proxy.default_certificate.as_deref());
    let mut served = tables.routes().iter().filter_map(|(_, route)| route.secret()).chain(default);
    if version.spec.kind != DataKind::Secret || !served.any(|name| name == version.name()) {
        return None;
    }
    warning(tables, version.name())
}

/// Says why clients may reject the certificate in the secret `name`.
pub(super) fn warning(tables: &Tables, name: &str) -> Option<String> {
    let secret = tables.data_objects().by_name(DataKind::Secret, name)?;
    let bundle = Bundle::from_pem(secret.spec.data.expose()).ok()?;

    Some(match bundle.check_usable(SystemTime::now()) {
        Err(flaw) => format!("clients reject secret {name:?}, because {flaw}"),
        Ok(()) => format!(
            "secret {name:?}: {}: append it, as in fullchain.pem",
            incomplete_chain(&bundle.missing_issuer?)
        ),
    })
}

pub(crate) fn incomplete_chain(issuer: &str) -> String {
    format!(
        "the chain lacks the certificate of {issuer:?}, so only clients that have that certificate can connect"
    )
}

/// Fails if clients would reject `next` in place of the certificate that `host` has.
pub(crate) fn check_successor(
    tables: &Tables,
    host: &HostName,
    next: &IssuedCertificate,
    now: SystemTime,
) -> Result<(), web::Error> {
    Bundle::from_pem(next.pem.expose())?.check_usable(now)?;

    let served = tables.host_certificates().get(host).and_then(|stored| stored.issued.as_ref());
    if let Some(issuer) = &next.missing_issuer
        && let Some(served) = served
        && Bundle::from_pem(served.pem.expose())?.intermediates.contains(issuer)
    {
        let reason = format!("the chain lacks the intermediate certificate {issuer:?}");
        return Err(format!("{reason}: append it, as in fullchain.pem").into());
    }
    Ok(())
}

fn new_version<'a>(tx: &'a Transaction, route: &Route) -> Option<&'a DataObject> {
    let name = route.secret()?;
    let before = tx.base().data_objects().by_name(DataKind::Secret, name)?;
    let after = tx.data_objects().by_name(DataKind::Secret, name)?;
    (before.id != after.id).then_some(after.as_ref())
}

fn check_route(tx: &Transaction, route: &Route, version: &DataObject) -> Result<(), Error> {
    let now = wall_time(tx, &Clock::system(), tx.now());
    let source = CertificateSource::Secret(version.id.clone());

    let next = read_certificate(&route.host, source, version.spec.data.expose()).map_err(web::Error::from);
    next.and_then(|next| check_successor(tx, &route.host, &next, now)).map_err(|reason| {
        Error::Precondition(format!(
            "secret {:?} keeps its current version, because the route {} cannot use the new one: {reason}",
            version.name(),
            route.location()
        ))
    })
}
