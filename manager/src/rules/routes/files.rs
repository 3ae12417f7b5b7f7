//! Checks the secrets and configs that the proxy reads: when a route names one, and when one changes or goes.
//!
//! Invariant: the current version of such a file is one that the proxy can use.

use std::collections::{BTreeMap, BTreeSet};

use identity::trust::Verifier;
use proto::model::{DataKind, DataObject, DataSpec, Route, RouteFileRole, ServiceId, ServiceSpec};
use proto::units;
use raft_store::Tables;

use crate::error::Error;
use crate::rules::validate::route_refusal;

/// An entry node gets the files of all services in one message, a shared file once for each service.
const MAX_TOTAL_BYTES: usize = 16 << 20;
/// The operator of one stack must leave room for the others.
const MAX_STACK_BYTES: usize = 4 << 20;

pub(crate) fn check_service(tables: &Tables, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Error> {
    let mut checked = Vec::new();
    for route in &spec.routes {
        for file @ (role, kind, name) in route.files() {
            if checked.contains(&file) {
                continue;
            }

            let version =
                tables.data_objects().by_name(kind, name).ok_or_else(|| missing(route, kind, name))?;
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
    let usage = Usage::of(others.chain([spec]), |kind, name| stored_bytes(tables, kind, name));
    usage
        .check(spec.annotations.stack())
        .map_err(|reason| Error::Refused { field: "spec.routes".into(), reason })
}

pub(super) fn missing(route: &Route, kind: DataKind, name: &str) -> Error {
    let kind = kind.name();
    Error::Precondition(format!(
        "{kind} {name:?} was not found, but the route {} needs it: first run \"swarmctl {kind} create {name} FILE\"",
        route.location()
    ))
}

/// Refuses a new version that a route could not use.
pub(crate) fn check_version(tables: &Tables, version: &DataObject) -> Result<(), Error> {
    let refusal = |reason| Error::Refused { field: "spec.data".into(), reason };

    let mut checked = Vec::new();
    let mut stacks = BTreeSet::new();
    for (service, route) in tables.routes().iter() {
        let Some(role) = role_in(route, version) else { continue };
        stacks.extend(service.spec.annotations.stack());
        if checked.contains(&role) {
            continue;
        }

        check_content(role, &version.spec).map_err(|reason| {
            let user = describe_use(version, purpose(role), route);
            refusal(format!("{user}, which cannot use the new version: {reason}"))
        })?;
        checked.push(role);
    }
    if checked.is_empty() {
        return Ok(());
    }

    let specs = tables.services().iter().map(|service| &*service.spec);
    let usage = Usage::of(specs, |kind, name| {
        if version.is_named(kind, name) {
            version.spec.data.expose().len()
        } else {
            stored_bytes(tables, kind, name)
        }
    });
    usage.check(stacks).map_err(refusal)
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
        describe_use(version, used_as, route),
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

/// The bytes that entry nodes get for the files of routes.
#[derive(Default)]
struct Usage<'a> {
    total: usize,
    by_stack: BTreeMap<&'a str, usize>,
}

impl<'a> Usage<'a> {
    fn of(specs: impl Iterator<Item = &'a ServiceSpec>, bytes_of: impl Fn(DataKind, &str) -> usize) -> Self {
        let mut usage = Self::default();
        for spec in specs {
            let bytes: usize = names(&spec.routes).into_iter().map(|(kind, name)| bytes_of(kind, name)).sum();
            usage.total += bytes;
            if let Some(stack) = spec.annotations.stack() {
                *usage.by_stack.entry(stack).or_default() += bytes;
            }
        }
        usage
    }

    /// Checks the limit of the swarm, and the limit of each stack that a change affects.
    fn check(&self, stacks: impl IntoIterator<Item = &'a str>) -> Result<(), String> {
        for stack in stacks {
            let bytes = self.by_stack.get(stack).copied().unwrap_or_default();
            check_limit(&format!("stack {stack}"), bytes, MAX_STACK_BYTES)?;
        }
        check_limit("the swarm", self.total, MAX_TOTAL_BYTES)
    }
}

fn check_limit(owner: &str, bytes: usize, max_bytes: usize) -> Result<(), String> {
    if bytes <= max_bytes {
        return Ok(());
    }
    Err(format!(
        "the routes of {owner} may use {} of user lists, maintenance pages and CAs, and a file counts once for \
         each service: use smaller files",
        units::bytes(max_bytes as u64)
    ))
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

fn describe_use(version: &DataObject, purpose: &str, route: &Route) -> String {
    format!("{} {:?} is {purpose} of {}", version.spec.kind.name(), version.name(), route.location())
}

const fn purpose(role: RouteFileRole) -> &'static str {
    match role {
        RouteFileRole::Users => "the user list",
        RouteFileRole::MaintenancePage => "the maintenance page",
        RouteFileRole::TaskRoots => "the CA for the tasks",
    }
}
