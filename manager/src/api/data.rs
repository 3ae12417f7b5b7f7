//! Creates, lists, updates and removes secrets and configs. The calls for both kinds are the same but for the names in
//! their messages, which `calls` translates.
//!
//! Invariant: no answer has the data of a secret.

mod calls;

use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{DataId, DataKind, DataObject, DataSpec};
use raft_store::{Tables, UpdateError};
use tonic::Status;

pub(super) use self::calls::{configs, secrets};
use super::filter::CommonFilters;
use super::request_id::RequestId;
use super::{Control, write};
use crate::error::{Error, status};
use crate::rules::{capabilities, edit, validate};

/// Converts a version for a client.
fn shown<M: for<'a> From<&'a DataObject>>(version: &DataObject, with_data: bool) -> M {
    if with_data && version.spec.kind == DataKind::Config {
        M::from(version)
    } else {
        M::from(&version.without_data())
    }
}

/// Returns any version, even a retired one: services and tasks may name it. A removed one that nothing names counts as gone,
/// although the leader deletes it a moment later.
fn find<'a>(tables: &'a Tables, kind: DataKind, id: &str) -> Result<&'a Arc<DataObject>, Error> {
    let is_gone = |version: &DataObject| {
        version.is_retired
            && tables.data_objects().present_version(version).is_none()
            && tables.data_usage().any_user(&version.id).is_none()
    };
    let version = tables
        .data_objects()
        .get(&id.into())
        .filter(|version| version.spec.kind == kind && !is_gone(version));
    version.ok_or_else(|| Error::not_found(kind.name(), id))
}

fn list<'a>(tables: &'a Tables, kind: DataKind, filters: &CommonFilters<'_>) -> Vec<&'a Arc<DataObject>> {
    let matches = |version: &&Arc<DataObject>| {
        filters.matches(version.id.as_str(), version.name(), &version.spec.annotations.labels)
    };
    match filters.names {
        [name] => tables.data_objects().by_name(kind, name).into_iter().filter(matches).collect(),
        _ => tables.data_objects().by_kind(kind).filter(matches).collect(),
    }
}

/// Returns the first version; `None` if it was removed meanwhile.
async fn create(
    api: &Control,
    RequestId(once): RequestId,
    spec: DataSpec,
) -> Result<Option<Arc<DataObject>>, Status> {
    validate::new_data(&spec)?;
    let id = DataId::from_random(once);
    let first = Arc::new(DataObject {
        id: id.clone(),
        meta: Default::default(),
        spec,
        origin: id.clone(),
        revision: 1,
        is_retired: false,
    });
    let created = write::once(&api.store, &api.actor, once, |tx, _| {
        if tx.data_objects().get(&id).is_some() {
            return Ok(());
        }
        capabilities::check(tx, Capability::Data)?;
        if tx.data_objects().by_name(first.spec.kind, first.name()).is_some() {
            return Err(Error::Exists { kind: first.spec.kind.name(), name: first.name().into() });
        }
        tx.create(Arc::clone(&first));
        Ok(())
    });
    created.await.map_err(status)?;
    Ok(api.store.view().data_objects().get(&id).cloned())
}

/// Returns the current version after the update, and the ids of the services that were updated to it.
async fn update(
    api: &Control,
    id: &str,
    version: u64,
    spec: DataSpec,
) -> Result<(Option<Arc<DataObject>>, Vec<String>), Status> {
    validate::changed_data(&spec)?;
    let (kind, request) = (spec.kind, rand::random());
    let mut updated = (DataId::from(id), Vec::new());
    let written = write::once(&api.store, &api.actor, request, |tx, _| {
        let current = Arc::clone(find(tx, kind, id)?);
        if tx.data_objects().present_version(&current).is_none() {
            return Err(Error::not_found(kind.name(), id));
        }
        if current.is_retired || current.meta.version != version {
            return Err(Error::OutOfSequence { kind: kind.name(), id: id.into() });
        }
        updated = edit::data::update(tx, &current, &spec, DataId::from_random(request))?;
        Ok(())
    });
    written.await.map_err(|error| match error {
        UpdateError::TooLarge { .. } => Status::failed_precondition(format!(
            "the services that follow the {} are too large for one update ({error}): give some of them follow=false, \
             and update them afterwards",
            kind.name()
        )),
        error => status(error),
    })?;
    let (present, followers) = updated;
    Ok((api.store.view().data_objects().get(&present).cloned(), followers))
}

/// The leader deletes the version once nothing needs it.
async fn remove(api: &Control, kind: DataKind, id: &str) -> Result<(), Status> {
    let removed = write::once(&api.store, &api.actor, rand::random(), |tx, _| {
        let current = Arc::clone(find(tx, kind, id)?);
        if current.is_retired {
            return Err(Error::not_found(kind.name(), id));
        }
        edit::data::remove(tx, &current)
    });
    removed.await.map_err(status)
}
