//! Checks the secrets and configs that the proxy reads: when a route names one, and when one changes or goes.
//!
//! Invariant: the current version of such a file is one that the proxy can use.

use std::collections::BTreeSet;

use identity::trust::Verifier;
use proto::model::{DataKind, DataObject, DataSpec, Route, RouteFileRole, ServiceId, ServiceSpec};
use proto::units;
use raft_store::Tables;

use crate::error::Error;
use crate::objects::validate::route_refusal;

/// An entry node gets the files of all services in one message, a shared file once for each service.
const MAX_TOTAL_BYTES: usize = 16 << 20;

pub(super) fn check_service(tables: &Tables, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Error> {
    let mut checked = Vec::new();
    for route in &spec.routes {
        for file @ (role, kind, name) in route.files() {
            if checked.contains(&file) {
                continue;
            }

            let version = tables
                .data_objects()
                .by_name(kind, name)
                .ok_or_else(|| Error::not_found(kind.name(), name))?;
            check_content(role, &version.spec).map_err(|reason| {
                route_refusal(route, format!("{} {name:?} cannot be used: {reason}", kind.name()))
            })?;
            checked.push(file);
        }
    }
    if checked.is_empty() {
        return Ok(());
    }

    let others = tables.services().iter().filter(|other| other.id != *id).map(|other| &*other.spec);
    check_total("spec.routes", others.chain([spec]), |kind, name| stored_bytes(tables, kind, name))
}

/// Refuses a new version that a route could not use.
pub(crate) fn check_version(tables: &Tables, version: &DataObject) -> Result<(), Error> {
    let mut checked = Vec::new();
    for (_, route) in tables.routes().iter() {
        let Some(role) = role_in(route, version).filter(|role| !checked.contains(role)) else { continue };

        check_content(role, &version.spec).map_err(|reason| Error::Refused {
            field: "spec.data".into(),
            reason: format!(
                "{}, which cannot use the new version: {reason}",
                usage(version, purpose(role), route)
            ),
        })?;
        checked.push(role);
    }
    if checked.is_empty() {
        return Ok(());
    }

    let specs = tables.services().iter().map(|service| &*service.spec);
    check_total("spec.data", specs, |kind, name| {
        if version.is_named(kind, name) {
            version.spec.data.expose().len()
        } else {
            stored_bytes(tables, kind, name)
        }
    })
}

/// Refuses to remove a secret or config that a route names.
pub(crate) fn check_unused(tables: &Tables, version: &DataObject) -> Result<(), Error> {
    let is_user = |route: &Route| route.data_names().any(|(kind, name)| version.is_named(kind, name));
    let Some((service, route)) = tables.routes().iter().find(|(_, route)| is_user(route)) else {
        return Ok(());
    };

    let used_as = role_in(route, version).map_or("the certificate", purpose);
    Err(Error::Precondition(format!(
        "{}: change that route of service {} first",
        usage(version, used_as, route),
        service.name()
    )))
}

fn check_content(role: RouteFileRole, spec: &DataSpec) -> Result<(), String> {
    if spec.is_template {
        return Err("it is a template, which only a task can fill in".into());
    }

    let data = spec.data.expose();
    match role {
        RouteFileRole::Users => htpasswd::Users::parse(data).map(drop).map_err(|error| error.to_string()),
        RouteFileRole::TaskRoots if String::from_utf8_lossy(data).contains("PRIVATE KEY-----") => {
            Err("it contains a private key, which every entry node would get: keep only the certificate"
                .into())
        }
        RouteFileRole::TaskRoots => {
            Verifier::from_pem(data).map(drop).ok_or_else(|| "it has no certificate in PEM".into())
        }
        RouteFileRole::MaintenancePage => Ok(()),
    }
}

fn check_total<'a>(
    field: &str,
    specs: impl Iterator<Item = &'a ServiceSpec>,
    bytes_of: impl Fn(DataKind, &str) -> usize,
) -> Result<(), Error> {
    let total: usize =
        specs.flat_map(|spec| names(&spec.routes)).map(|(kind, name)| bytes_of(kind, name)).sum();
    if total <= MAX_TOTAL_BYTES {
        return Ok(());
    }

    let reason = format!(
        "the user lists, maintenance pages and CAs of all routes may have {} together: use smaller files",
        units::bytes(MAX_TOTAL_BYTES as u64)
    );
    Err(Error::Refused { field: field.into(), reason })
}

fn names(routes: &[Route]) -> BTreeSet<(DataKind, &str)> {
    routes.iter().flat_map(Route::files).map(|(_, kind, name)| (kind, name)).collect()
}

fn stored_bytes(tables: &Tables, kind: DataKind, name: &str) -> usize {
    tables.data_objects().by_name(kind, name).map_or(0, |version| version.spec.data.expose().len())
}

fn role_in(route: &Route, version: &DataObject) -> Option<RouteFileRole> {
    route.files().find(|(_, kind, name)| version.is_named(*kind, name)).map(|(role, ..)| role)
}

fn usage(version: &DataObject, purpose: &str, route: &Route) -> String {
    format!("{} {:?} is {purpose} of {}", version.spec.kind.name(), version.name(), route.location())
}

const fn purpose(role: RouteFileRole) -> &'static str {
    match role {
        RouteFileRole::Users => "the user list",
        RouteFileRole::MaintenancePage => "the maintenance page",
        RouteFileRole::TaskRoots => "the CA for the tasks",
    }
}
