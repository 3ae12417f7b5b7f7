//! Replaces and retires the present version of a secret or config, together with the services that follow it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::model::{DataId, DataObject, DataSpec, DataTarget, Service, ServiceId, ServiceSpec};
use raft_store::{Tables, Transaction};

use super::service::unproven_since;
use crate::error::{Error, enumerate};
use crate::rules::routes::{acme_secrets, certificate_secrets, default_certificate, files};
use crate::rules::{backup_credentials, source_secrets, validate};

/// Writes the labels of `spec`, and if it has other data, a version with the id `next`. Returns the id of the present
/// version, and those of the services that have followed to it.
pub(crate) fn update(
    tx: &mut Transaction,
    current: &DataObject,
    spec: &DataSpec,
    next: DataId,
) -> Result<(DataId, Vec<String>), Error> {
    let (kind, mut spec) = (current.spec.kind.name(), spec.clone());
    if !["", current.name()].contains(&spec.annotations.name.as_str()) {
        let remedy = format!("a {kind} keeps its name, which is {:?}", current.name());
        return Err(Error::invalid("spec.annotations.name", &spec.annotations.name, remedy));
    }
    spec.annotations.name = current.name().into();
    if spec.data.expose().is_empty() {
        if spec.is_template && !current.spec.is_template {
            let remedy = format!("only a new version of the {kind} can be a template: give the data, too");
            return Err(Error::invalid("spec.templating.name", "golang", remedy));
        }
        spec = DataSpec { annotations: spec.annotations, ..current.spec.clone() };
    }
    if spec.data == current.spec.data && spec.is_template == current.spec.is_template {
        tx.update(DataObject { spec, ..current.clone() });
        return Ok((current.id.clone(), Vec::new()));
    }
    let new = DataObject { id: next.clone(), spec, revision: current.revision + 1, ..current.clone() };
    Ok((next, replace(tx, current, new, None)?))
}

/// Makes `new` the present version, which may be a retired one. Returns the ids of the services that have followed to it.
/// The services of the stack `except` stay as they are.
pub(crate) fn replace(
    tx: &mut Transaction,
    current: &DataObject,
    new: DataObject,
    except: Option<&str>,
) -> Result<Vec<String>, Error> {
    acme_secrets::check_version(tx, &new)?;
    certificate_secrets::check_version(tx, &new, except)?;
    backup_credentials::check_version(tx, &new)?;
    files::check_version(tx, &new)?;
    default_certificate::check_version(tx, &new)?;

    let mut followers = followers(tx, current, &new)?;
    followers.retain(|service| except.is_none() || service.spec.annotations.stack() != except);
    let ids = followers.iter().map(|service| service.id.to_string()).collect();
    tx.update(DataObject { is_retired: true, ..current.clone() });
    put(tx, new);
    followers.into_iter().for_each(|service| tx.update(service));
    Ok(ids)
}

/// Writes a new version, or brings a retired one back.
pub(crate) fn put(tx: &mut Transaction, version: DataObject) {
    if tx.data_objects().get(&version.id).is_some() { tx.update(version) } else { tx.create(version) }
}

/// Returns the services that follow, each with `new` in its spec. One that was rolled back to an earlier version than
/// `current` follows too.
fn followers(tables: &Tables, current: &DataObject, new: &DataObject) -> Result<Vec<Service>, Error> {
    let mut followers: BTreeMap<&ServiceId, (&Service, BTreeSet<&str>)> = BTreeMap::new();
    for (service, reference) in
        tables.data_usage().references_to(current).filter(|(_, reference)| !reference.is_pinned)
    {
        if let DataTarget::Variable(name) = reference.target() {
            validate::variable_value(name, &new.spec).map_err(|why| Error::Refused {
                field: "spec.data".into(),
                reason: format!(
                    "service {:?} uses the data as the environment variable {name}, but {why}",
                    service.name()
                ),
            })?;
        }
        followers
            .entry(&service.id)
            .or_insert_with(|| (service, BTreeSet::new()))
            .1
            .insert(reference.id.as_str());
    }
    let follow = |(service, old): (&Service, BTreeSet<&str>)| {
        let mut spec = ServiceSpec::clone(&service.spec);
        for reference in &mut Arc::make_mut(&mut spec.task).container.data_references {
            if !reference.is_pinned && old.contains(reference.id.as_str()) {
                reference.id = new.id.clone();
            }
        }
        let next = service.with_spec(Arc::new(spec));
        // While an update has not succeeded, a rollback must lead to the spec before it.
        match unproven_since(tables, service) {
            Some(proven) => Service { previous_spec: Some(Arc::clone(proven)), ..next },
            None => next,
        }
    };
    Ok(followers.into_values().map(follow).collect())
}

pub(crate) fn remove(tx: &mut Transaction, current: &DataObject) -> Result<(), Error> {
    acme_secrets::check_unused(tx, current)?;
    backup_credentials::check_unused(tx, current)?;
    source_secrets::check_unused(tx, current)?;
    files::check_unused(tx, current)?;
    default_certificate::check_unused(tx, current)?;

    let users: BTreeSet<_> =
        tx.data_usage().references_to(current).map(|(service, _)| service.name().to_owned()).collect();
    if !users.is_empty() {
        let (kind, name, users) =
            (current.spec.kind.name(), current.name(), enumerate(&Vec::from_iter(users)));
        return Err(Error::Precondition(format!(
            "{kind} {name:?} is in use by the following services: {users}. Remove them, or take the {kind} from them with \
             \"swarmctl service update --{kind}-rm {name}\""
        )));
    }
    tx.update(DataObject { is_retired: true, ..current.clone() });
    Ok(())
}
