//! Finds the secrets with which the swarm itself acts: towards a backup's storage, a CA, a DNS provider or an
//! admin's repository, and as the default certificate.
//!
//! A task that has one of them can do what only an admin may, so it counts as one with power over its node.

use proto::model::{DataObject, ServiceSpec};
use raft_store::Tables;

use crate::rules::routes::acme_secrets;
use crate::rules::{backup_credentials, source_secrets};

/// Judges the row of `fields` for a container's secrets. A retired version counts too, since it may still be valid.
pub(super) fn mounted(tables: &Tables, spec: &ServiceSpec) -> Option<String> {
    let objects = tables.data_objects();
    let mut versions = spec.task.container.data_references.iter().filter_map(|reference| {
        objects.get(&reference.id).or_else(|| objects.by_name(reference.kind, &reference.name))
    });

    versions.find_map(|version| of_swarm(tables, version))
}

/// Describes the secret if only an admin may read it.
pub(crate) fn of_swarm(tables: &Tables, version: &DataObject) -> Option<String> {
    let is_default_certificate = tables.cluster().is_some_and(|cluster| cluster.spec.proxy.uses(version));
    let certificate = is_default_certificate.then(|| format!("the default certificate {}", version.name()));
    certificate.or_else(|| of_tools(tables, version))
}

/// Describes the secret if the swarm hands it to a tool for an admin, so that nobody else may change it.
pub(crate) fn of_tools(tables: &Tables, version: &DataObject) -> Option<String> {
    let name = version.name();
    if acme_secrets::is_used(tables, version) {
        return Some(format!("the ACME secret {name}"));
    }
    if source_secrets::users(tables, version.spec.kind, name).any(|source| source.is_of_admin) {
        return Some(format!("the secret {name} of an admin's source"));
    }
    backup_credentials::users(tables, version).next().map(|_| format!("the backup target's secret {name}"))
}
